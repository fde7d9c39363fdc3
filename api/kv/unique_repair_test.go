package kv_test

import (
	"context"
	"fmt"
	"iter"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/feature/claimstate"
	"github.com/hengedb/henge/internal/testutil/must"
)

// expireRecord makes a record expire, which leaves its claims behind.
func expireRecord(t *testing.T, accounts kv.Unique[account], key string) {
	t.Helper()
	record := must.Get(accounts.Records.Get(t.Context(), key, henge.ReadOptions{}))(t)
	must.Get(accounts.Records.Put(t.Context(), key, record.Latest(), henge.WriteOptions{TTL: time.Second}))(t)
	time.Sleep(2 * time.Second)
}

func wantClaims(t *testing.T, accounts kv.Unique[account], want int) {
	t.Helper()
	got := 0
	for entry, err := range accounts.Claims.Scan(t.Context(), henge.ScanOptions{}) {
		must.Do(t, err)
		if entry.Key != claimstate.Key {
			got++
		}
	}
	if got != want {
		t.Errorf("the bucket of claims has %d keys, want %d", got, want)
	}
}

// unlistableBucket is a bucket as a token without the right to list it sees it.
type unlistableBucket struct{ kv.Bucket }

func (unlistableBucket) Scan(context.Context, henge.ScanOptions) iter.Seq2[henge.Entry, error] {
	return func(yield func(henge.Entry, error) bool) { yield(henge.Entry{}, henge.ErrForbidden) }
}

// RepairAll deletes the claims of expired records, even if their keys have been reused, and no other key.
func TestUnique_RepairAllReleasesExpired(t *testing.T) {
	withNamedAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		ctx := t.Context()
		for _, key := range []string{"expired", "reused", "live", "undecodable"} {
			must.Do(t, accounts.Create(ctx, key, accountWith(key+"@", key)))
		}
		expireRecord(t, accounts, "expired")
		expireRecord(t, accounts, "reused")
		must.Do(t, accounts.Create(ctx, "reused", accountWith("new@", "new")))
		must.Get(accounts.Claims.Put(ctx, "no claim", nil, henge.WriteOptions{}))(t)

		restricted := accounts
		restricted.Claims = unlistableBucket{accounts.Claims}
		must.Get(restricted.RepairAll(ctx))(t)
		wantClaims(t, accounts, 11)

		must.Get(accounts.Records.Put(ctx, "undecodable", []byte("{"), henge.WriteOptions{}))(t)
		if _, err := accounts.RepairAll(ctx); err == nil {
			t.Error("RepairAll did not report the undecodable record")
		}
		wantClaims(t, accounts, 7)
		wantOwner(t, accounts, "live", "live@", "live")
		wantOwner(t, accounts, "reused", "new@", "new")
	})
}

// A writer takes over the claim of an expired record while RepairAll releases it. Whichever of them runs before each
// request of the other, the writer keeps its claim.
func TestUnique_RepairAllSparesConcurrentWrite(t *testing.T) {
	repair := func(t *testing.T, accounts kv.Unique[account], _, _ string) {
		must.Get(accounts.RepairAll(t.Context()))(t)
	}
	create := func(t *testing.T, accounts kv.Unique[account], key, value string) {
		must.Do(t, accounts.Create(t.Context(), key, accountWith(value)))
	}

	for name, race := range map[string]struct {
		caller, rival func(t *testing.T, accounts kv.Unique[account], key, value string)
		key           string
	}{
		"repair during a write of the same key": {create, repair, "a"},
		"repair during a write of another key":  {create, repair, "b"},
		"write of the same key during a repair": {repair, create, "a"},
		"write of another key during a repair":  {repair, create, "b"},
	} {
		t.Run(name, func(t *testing.T) {
			withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
				for index := 0; ; index++ {
					value := fmt.Sprint("x", index)
					create(t, accounts, "a", value)
					expireRecord(t, accounts, "a")

					hasRivalRun := false
					race.caller(t, beforeRequest(accounts, index, func() {
						hasRivalRun = true
						race.rival(t, accounts, race.key, value)
					}), race.key, value)
					if !hasRivalRun && index < 2 {
						t.Fatalf("the caller sent only %d requests", index)
					}
					if !hasRivalRun {
						return
					}

					wantOwner(t, accounts, race.key, value)
					must.Do(t, accounts.Delete(t.Context(), race.key))
				}
			})
		})
	}
}

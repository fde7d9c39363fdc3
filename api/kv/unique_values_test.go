package kv_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

func ExampleTakenError() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	node, err := henge.OpenInMemory(ctx, henge.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = node.Close() }()

	type User struct{ Name, Email string }
	users, err := kv.OpenUnique(ctx, node, "users", "claims", func(u User) string { return "email:" + u.Email })
	if err != nil {
		log.Fatal(err)
	}
	users.More = func(u User) []string { return []string{"name:" + u.Name} }

	fmt.Println(users.Create(ctx, "u1", User{"alice", "alice@example.com"}))
	err = users.Create(ctx, "u2", User{"alice", "alicia@example.com"})
	if taken, ok := errors.AsType[*kv.TakenError](err); ok {
		fmt.Println(taken.Value, "is taken")
	}
	// Output:
	// <nil>
	// name:alice is taken
}

func namesOf(a account) []string { return a.Names }

func accountWith(email string, names ...string) account { return account{Email: email, Names: names} }

func replaceWith(a account) func(account, bool) (account, error) {
	return func(account, bool) (account, error) { return a, nil }
}

func withNamedAccounts(t *testing.T, f func(t *testing.T, accounts kv.Unique[account])) {
	withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		accounts.More = namesOf
		f(t, accounts)
	})
}

func wantTaken(t *testing.T, err error, value string) {
	t.Helper()
	if taken, ok := errors.AsType[*kv.TakenError](err); !ok || taken.Value != value || !errors.Is(err, kv.ErrTaken) {
		t.Errorf("got %v with %#v, want %q to be taken", err, taken, value)
	}
}

// wantOwner checks that Find returns key for each value, or nothing if key is empty.
func wantOwner(t *testing.T, accounts kv.Unique[account], key string, values ...string) {
	t.Helper()
	for _, value := range values {
		found, err := accounts.Find(t.Context(), value)
		if found.Key != key || err != nil && err.Error() != henge.ErrNotFound.Error() {
			t.Errorf("Find(%q) = %q, %v; want %q", value, found.Key, err, key)
		}
	}
}

// A record gets all its new values or none, and completed calls leave no other keys behind.
func TestUnique_SeveralValues(t *testing.T) {
	withNamedAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		ctx := t.Context()
		must.Do(t, accounts.Create(ctx, "a", accountWith("a@", "ann", "", "ann", "a@")))
		must.Do(t, accounts.Create(ctx, "b", accountWith("", "bob")))
		wantTaken(t, accounts.Create(ctx, "c", accountWith("a@", "cy")), "a@")
		wantTaken(t, accounts.Create(ctx, "c", accountWith("c@", "bob")), "bob")
		wantTaken(t, accounts.Update(ctx, "a", replaceWith(accountWith("new@", "bob"))), "bob")
		wantOwner(t, accounts, "a", "a@", "ann")
		wantOwner(t, accounts, "", "new@", "c@", "cy", "")

		must.Do(t, accounts.Update(ctx, "a", replaceWith(accountWith("a@"))))
		must.Do(t, accounts.Update(ctx, "b", replaceWith(accountWith("b@", "ann"))))
		wantOwner(t, accounts, "b", "b@", "ann")

		names := strings.Split("0123456789abcdef", "")
		wantError(t, accounts.Create(ctx, "c", accountWith("c@", names...)), henge.ErrBadValue)
		wantError(t, accounts.Create(ctx, "c", accountWith("c@", "\xff")), henge.ErrBadValue)
		must.Do(t, accounts.Create(ctx, "c", accountWith("", names...)))

		must.Do(t, errors.Join(accounts.Delete(ctx, "a"), accounts.Delete(ctx, "b"), accounts.Delete(ctx, "c")))
		wantNoKeys(t, accounts)
	})
}

// beforeRequest calls f before the request with the given index.
func beforeRequest(accounts kv.Unique[account], index int, f func()) kv.Unique[account] {
	var started atomic.Int64 // a repair sends concurrent requests
	return beforeRequests(accounts, func() {
		if earlier := started.Add(1) - 1; earlier == int64(index) {
			f()
		}
	})
}

// runAccountStep runs a step such as "create a x y", which gives record a the address x and the name y, all with a suffix.
func runAccountStep(t *testing.T, accounts kv.Unique[account], step, suffix string) {
	verb, rest, _ := strings.Cut(step, " ")
	words := strings.Fields(strings.ReplaceAll(rest+" ", " ", suffix+" "))
	key := words[0]
	record := accountWith(words[1], words[2:]...)

	var err error
	switch verb {
	case "create":
		err = accounts.Create(t.Context(), key, record)
	case "update":
		err = accounts.Update(t.Context(), key, replaceWith(record))
	case "0.9.0":
		err = releasedUnique[account](accounts).Update(t.Context(), key, replaceWith(record))
	case "crash": // after the intent
		var caller sync.WaitGroup
		caller.Go(func() { t.Error(beforeRequest(accounts, 2, runtime.Goexit).Create(t.Context(), key, record)) })
		caller.Wait()
	}
	if err != nil && !errors.Is(err, kv.ErrTaken) && !errors.Is(err, henge.ErrPrecondition) {
		t.Errorf("%s: %v", step, err)
	}
}

// A rival runs before each request of a caller in turn. Exactly one record gets the contested value x.
func TestUnique_RivalAtEachRequest(t *testing.T) {
	for _, race := range []struct{ name, setup, caller, rival string }{
		{name: "second value of a creation", caller: "create a p x", rival: "create b q x"},
		{name: "second value of an update", setup: "create a o", caller: "update a p x", rival: "create b q x"},
		{name: "opposite orders", caller: "create a p x", rival: "create b x p"},
		{name: "same record", caller: "create a p x", rival: "create a p x"},
		{name: "intent for the same values", setup: "crash a p x", caller: "update a p x", rival: "create b q x"},
		{name: "intent for other values", setup: "crash a p y", caller: "update a p x", rival: "create b q x"},
		{name: "older caller", caller: "0.9.0 a x", rival: "create b x n"},
		{name: "older rival of a creation", caller: "create a x n", rival: "0.9.0 b x"},
		{name: "older rival and a reordered intent", setup: "crash a n x", caller: "update a x n", rival: "0.9.0 b x"},
		{name: "older rival and a name that becomes the address", setup: "create a n x", caller: "update a x n", rival: "0.9.0 b x"},
	} {
		t.Run(race.name, func(t *testing.T) {
			withNamedAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
				for index, hasRivalRun := 0, true; hasRivalRun; index++ {
					suffix := fmt.Sprint(index)
					if race.setup != "" {
						runAccountStep(t, accounts, race.setup, suffix)
					}
					hasRivalRun = false
					runAccountStep(t, beforeRequest(accounts, index, func() {
						hasRivalRun = true
						runAccountStep(t, accounts, race.rival, suffix)
					}), race.caller, suffix)

					var owners []string
					guardsNames := !strings.HasPrefix(race.rival, "0.9.0")
					for _, entry := range must.Get(accounts.ReadMany(t.Context(), []string{"a" + suffix, "b" + suffix}))(t) {
						if entry.Value.Email == "x"+suffix || guardsNames && slices.Contains(entry.Value.Names, "x"+suffix) {
							owners = append(owners, entry.Key)
						}
					}
					if len(owners) != 1 {
						t.Fatalf("with a rival before request %d, the value belongs to %q", index, owners)
					}
					wantOwner(t, accounts, owners[0], "x"+suffix)
				}
			})
		})
	}
}

// Whenever a caller is about to claim a value, a rival begins the same update, and gives up before its own claims.
func TestUnique_AgreeingRivalsKeepIntent(t *testing.T) {
	withNamedAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		must.Do(t, accounts.Create(t.Context(), "a", accountWith("v", "w")))
		update := func(ctx context.Context, beforeClaim func()) error {
			stepped := accounts
			stepped.Claims = steppedBucket{accounts.Claims, beforeClaim}
			return stepped.Update(ctx, "a", func(account, bool) (account, error) { return accountWith("x", "y"), nil })
		}

		var abandoned atomic.Int32
		must.Do(t, update(t.Context(), func() {
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			if errors.Is(update(ctx, cancel), context.Canceled) {
				abandoned.Add(1)
			}
		}))

		wantOwner(t, accounts, "a", "x")
		if abandoned.Load() == 0 {
			t.Error("no rival has reached its claims")
		}
	})
}

// In virtual time, a caller that has lost to a rival waits equally long in every run, but not as long as another record's.
func TestUnique_BackoffReplays(t *testing.T) {
	backoff := func(key string) (waited time.Duration) {
		withNamedAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
			time.Sleep(time.Until(time.Now().Truncate(time.Minute).Add(time.Minute)))
			began := time.Now()

			// Just before the first claim, a rival replaces the caller's intent.
			stepped := accounts
			stepped.Claims = steppedBucket{accounts.Claims, sync.OnceFunc(func() {
				must.Do(t, accounts.Update(t.Context(), key, replaceWith(accountWith("y"))))
			})}
			must.Do(t, stepped.Update(t.Context(), key, replaceWith(accountWith("x"))))
			waited = time.Since(began)
		})
		return waited
	}

	if first, again, other := backoff("a"), backoff("a"), backoff("b"); first != again || first == other {
		t.Errorf("a record's update took %v and %v, and another's %v", first, again, other)
	}
}

// Of many callers that create the same record at once, one succeeds, and all others soon learn that it exists.
func TestUnique_BurstOnOneKey(t *testing.T) {
	withNamedAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		slow := beforeRequests(accounts, func() { time.Sleep(2 * time.Millisecond) })

		var winners atomic.Int32
		var callers sync.WaitGroup
		for range 50 {
			callers.Go(func() {
				if err := slow.Create(ctx, "a", accountWith("x", "y")); err == nil {
					winners.Add(1)
				} else if !errors.Is(err, henge.ErrPrecondition) {
					t.Error(err)
				}
			})
		}
		callers.Wait()
		if winners.Load() != 1 {
			t.Errorf("%d callers created the record", winners.Load())
		}
	})
}

// A creation takes two requests, one per value, and one for the state of the claims if it has a value, embedded and over HTTP.
func TestUnique_CreateRequests(t *testing.T) {
	node, c := startNodeAndClient(t)
	for via, accounts := range map[string]kv.Unique[account]{
		"node":   openRepaired(t, node),
		"client": openRepaired(t, c),
	} {
		accounts.Records = withLongTimeout(accounts.Records)
		accounts.Claims = withLongTimeout(accounts.Claims)
		accounts.More = namesOf
		for values, record := range []account{{}, accountWith(via), accountWith(via+"@", via+"-name")} {
			requests := 0
			must.Do(t, beforeRequests(accounts, func() { requests++ }).Create(t.Context(), fmt.Sprint(via, values), record))
			if requests != 2+values+min(values, 1) {
				t.Errorf("%s: a record with %d values took %d requests", via, values, requests)
			}
		}
	}
}

// A bucket's default TTL starts at a creation's first write, or again if that has expired. Claims never expire.
func TestUnique_CreateWithDefaultTTL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := must.Get(henge.OpenInMemory(t.Context(), henge.Options{Partitions: 8}))(t)
		defer func() { must.Do(t, node.Close()) }()
		for _, name := range []string{"accounts", "emails"} {
			must.Get(node.OpenBucket(t.Context(), name, henge.BucketSettings{Linearizable: true, TTL: 6 * time.Second}))(t)
		}
		accounts := openRepaired(t, node)

		for pause, want := range map[time.Duration]time.Duration{4 * time.Second: 2 * time.Second, 7 * time.Second: 6 * time.Second} {
			key := pause.String()
			must.Do(t, beforeRequest(accounts, 3, func() { time.Sleep(pause) }).Create(t.Context(), key, accountWith(key)))
			record := must.Get(accounts.Records.Get(t.Context(), key, henge.ReadOptions{}))(t).Siblings[0]
			claim := must.Get(accounts.Claims.Get(t.Context(), claimKey(key), henge.ReadOptions{}))(t).Siblings[0]
			if ttl := time.Until(record.Expires).Round(time.Second); ttl != want || !claim.Expires.IsZero() {
				t.Errorf("after a pause of %v, the record has a TTL of %v, want %v; the claim expires at %v", pause, ttl, want, claim.Expires)
			}
		}
	})
}

// resendingBucket sends its first put twice, as a client does after a lost response.
type resendingBucket struct {
	kv.Bucket
	between func()
}

func (b *resendingBucket) Put(ctx context.Context, key string, value []byte, o henge.WriteOptions) (henge.Receipt, error) {
	receipt, err := b.Bucket.Put(ctx, key, value, o)
	if err != nil || b.between == nil {
		return receipt, err
	}

	b.between()
	b.between = nil
	o.OpID = receipt.OpID
	o.RetryAge = time.Second
	return b.Bucket.Put(ctx, key, value, o)
}

// The retry of a creation's first put returns the record of another caller, which must not be overwritten.
func TestUnique_CreateAfterLostResponse(t *testing.T) {
	withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		for _, email := range []string{"y", ""} { // a record without a value keeps the intent
			key := "a" + email
			caller := accounts
			caller.Records = &resendingBucket{accounts.Records, func() { must.Do(t, accounts.Create(t.Context(), key, accountWith(email))) }}
			wantError(t, caller.Create(t.Context(), key, accountWith("x")), henge.ErrPrecondition)
			wantOwner(t, accounts, "", "x")
		}
	})
}

// RepairAll claims the values of existing records, reports duplicates until they are resolved, and rewrites no claim.
func TestUnique_RepairAll(t *testing.T) {
	withNamedAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		ctx := t.Context()
		plain := kv.JSON[account]{Bucket: accounts.Records}
		keys := []string{"a", "b", "c"}
		for _, key := range keys {
			must.Get(plain.Create(ctx, key, accountWith("shared", key)))(t)
		}
		runAccountStep(t, accounts, "crash unfinished u", "")

		// Deleting the owner of the claim leaves the other records without one.
		for len(keys) > 0 {
			duplicates := must.Get(accounts.RepairAll(ctx))(t)
			owner := must.Get(accounts.Find(ctx, "shared"))(t).Key
			keys = slices.DeleteFunc(keys, func(key string) bool { return key == owner })
			if !slices.Equal(duplicates, keys) {
				t.Fatalf("the duplicates of %s are %q, want %q", owner, duplicates, keys)
			}
			for _, key := range keys {
				wantOwner(t, accounts, key, key)
				wantTaken(t, accounts.Repair(ctx, key), "shared")
			}
			must.Do(t, accounts.Delete(ctx, owner))
		}

		must.Do(t, accounts.Create(ctx, "d", accountWith("typo")))
		must.Get(plain.PutWith(ctx, "d", accountWith("edited"), henge.WriteOptions{}))(t)
		must.Get(accounts.RepairAll(ctx))(t)
		wantOwner(t, accounts, "d", "edited")

		requests := 0
		must.Get(beforeRequests(accounts, func() { requests++ }).RepairAll(ctx))(t)
		if requests != 2 { // one for the record's claim, and one for the claim's record
			t.Errorf("checking one correct claim took %d requests", requests)
		}
	})
}

// A value that moves to another record during a repair is no duplicate.
func TestUnique_RepairDuringChange(t *testing.T) {
	withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		runAccountStep(t, accounts, "create a x", "")
		must.Do(t, beforeRequest(accounts, 1, func() {
			runAccountStep(t, accounts, "update a y", "")
			runAccountStep(t, accounts, "create b x", "")
		}).Repair(t.Context(), "a"))
		wantOwner(t, accounts, "b", "x")
	})
}

// A record that no longer decodes does not stop the repair of others, and deleting it frees its value.
func TestUnique_UndecodableRecord(t *testing.T) {
	withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		ctx := t.Context()
		must.Do(t, accounts.Create(ctx, "a", accountWith("x")))
		must.Get(kv.Put(ctx, accounts.Records, "a", []byte(`{"Email":"x","Updates":"many"}`), henge.WriteOptions{}))(t)
		must.Get(kv.Create(ctx, accounts.Records, "b", []byte(`{"Email":"y"}`)))(t)

		if _, err := accounts.RepairAll(ctx); err == nil || !strings.Contains(err.Error(), `"a"`) {
			t.Errorf("RepairAll returned %v, want an error that names the record", err)
		}
		wantOwner(t, accounts, "b", "y")
		must.Do(t, accounts.Delete(ctx, "a"))
		must.Do(t, accounts.Create(ctx, "c", accountWith("x")))
	})
}

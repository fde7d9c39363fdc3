package kv_test

import (
	"context"
	"errors"
	"fmt"
	"log"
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

func ExampleUnique() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	node, err := henge.OpenInMemory(ctx, henge.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = node.Close() }()

	type User struct{ Name, Email string }
	users, err := kv.OpenUnique(ctx, node, "users", "emails", func(u User) string { return u.Email })
	if err != nil {
		log.Fatal(err)
	}

	fmt.Println(users.Create(ctx, "u1", User{"Alice", "alice@example.com"}))
	fmt.Println(users.Create(ctx, "u2", User{"Alicia", "alice@example.com"}))
	found, err := users.Find(ctx, "alice@example.com")
	fmt.Println(found.Key, found.Value.Name, err)
	// Output:
	// <nil>
	// update "u2": another record has the same unique value
	// u1 Alice <nil>
}

type account struct {
	Email   string
	Names   []string
	Updates int
}

func emailOf(a account) string { return a.Email }

func setEmail(email string) func(account, bool) (account, error) {
	return func(a account, _ bool) (account, error) { return account{Email: email, Updates: a.Updates + 1}, nil }
}

// withAccounts runs f in virtual time.
func withAccounts(t *testing.T, f func(t *testing.T, accounts kv.Unique[account])) {
	synctest.Test(t, func(t *testing.T) {
		node := must.Get(henge.OpenInMemory(t.Context(), henge.Options{Partitions: 8}))(t)
		defer func() { must.Do(t, node.Close()) }()
		f(t, openRepaired(t, node))
	})
}

// openRepaired opens the accounts, and repairs them so that the first call sends no more requests than the later ones.
func openRepaired[B kv.Bucket](t *testing.T, store kv.BucketOpener[B]) kv.Unique[account] {
	t.Helper()
	accounts := must.Get(kv.OpenUnique(t.Context(), store, "accounts", "emails", emailOf))(t)
	must.Get(accounts.RepairAll(t.Context()))(t)
	return accounts
}

func wantNoKeys(t *testing.T, accounts kv.Unique[account]) {
	t.Helper()
	for entry, err := range accounts.Records.Scan(t.Context(), henge.ScanOptions{}) {
		t.Errorf("record %q remains; error: %v", entry.Key, err)
	}
	wantClaims(t, accounts, 0)
}

// A value is free once its record has changed or was deleted, and completed calls leave no other keys behind.
func TestUnique_LifeCycleOverHTTP(t *testing.T) {
	ctx := t.Context()
	_, c := startNodeAndClient(t)
	accounts := must.Get(kv.OpenUnique(ctx, c, "accounts", "emails", emailOf))(t)
	accounts.Records = withLongTimeout(accounts.Records)
	accounts.Claims = withLongTimeout(accounts.Claims)
	long := strings.Repeat("x", 2000)

	must.Do(t, accounts.Create(ctx, "a", account{Email: long}))
	wantError(t, accounts.Create(ctx, "a", account{Email: "other"}), henge.ErrPrecondition)
	if err := accounts.Create(ctx, "rejected", account{Email: long}); !errors.Is(err, kv.ErrTaken) || henge.OutcomeOf(err) != henge.None {
		t.Errorf("creating a duplicate returned %v, with the outcome %s", err, henge.OutcomeOf(err))
	}

	must.Do(t, accounts.Update(ctx, "a", setEmail("..")))
	must.Do(t, accounts.Create(ctx, "b", account{Email: long}))
	must.Do(t, accounts.Delete(ctx, "b"))
	must.Do(t, accounts.Update(ctx, "a", setEmail(long)))
	wantError(t, accounts.Create(ctx, "b", account{Email: long}), kv.ErrTaken)
	if found := must.Get(accounts.Find(ctx, long))(t); found.Key != "a" || found.Value.Updates != 2 {
		t.Errorf("found %q with %d updates, want a with 2", found.Key, found.Value.Updates)
	}

	// Any number of records can have no value.
	for _, key := range []string{"a", "b"} {
		must.Do(t, accounts.Update(ctx, key, setEmail("")))
	}
	must.Do(t, errors.Join(accounts.Delete(ctx, "a"), accounts.Delete(ctx, "b")))
	wantNoKeys(t, accounts)

	must.Get(c.OpenBucket(ctx, "plain", henge.BucketSettings{}))(t)
	for claims, want := range map[string]error{"plain": henge.ErrBucketExists, "accounts": henge.ErrBadParam} {
		_, err := kv.OpenUnique(ctx, c, "accounts", claims, emailOf)
		wantError(t, err, want)
	}
}

func TestUnique_BadInput(t *testing.T) {
	withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		wantError(t, accounts.Create(t.Context(), "a", account{Email: "\xff"}), henge.ErrBadValue)

		calls := 0
		wantError(t, accounts.Update(t.Context(), "a", func(account, bool) (account, error) {
			calls++
			return account{Email: fmt.Sprint(calls)}, nil
		}), henge.ErrContended)
		for entry, err := range accounts.Scan(t.Context(), henge.ScanOptions{}) {
			t.Errorf("the scan lists %+v, %v", entry, err)
		}
	})
}

// Repair claims the values of restored records, and finds their duplicates.
func TestUnique_Repair(t *testing.T) {
	withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		ctx := t.Context()
		for _, key := range []string{"a", "b"} {
			must.Get(kv.JSON[account]{Bucket: accounts.Records}.Create(ctx, key, account{Email: "x"}))(t)
		}

		must.Do(t, accounts.Repair(ctx, "a"))
		wantError(t, accounts.Repair(ctx, "b"), kv.ErrTaken)
		must.Do(t, accounts.Delete(ctx, "b"))
		wantError(t, accounts.Create(ctx, "c", account{Email: "x"}), kv.ErrTaken)
	})
}

// Of many callers that want one value at once, one gets it, and all others learn that it is taken.
func TestUnique_Burst(t *testing.T) {
	withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		slow := beforeRequests(accounts, func() { time.Sleep(2 * time.Millisecond) })
		var winners atomic.Int32
		var callers sync.WaitGroup
		for i := range 100 {
			callers.Go(func() {
				time.Sleep(time.Duration(i) * time.Millisecond)
				if err := slow.Create(t.Context(), fmt.Sprint(i), account{Email: "x"}); err == nil {
					winners.Add(1)
				} else if !errors.Is(err, kv.ErrTaken) {
					t.Error(err)
				}
			})
		}
		callers.Wait()
		if winners.Load() != 1 {
			t.Errorf("%d callers got the value", winners.Load())
		}
	})
}

// steppedBucket calls a function before each request.
type steppedBucket struct {
	kv.Bucket
	before func()
}

func (b steppedBucket) Get(ctx context.Context, key string, o henge.ReadOptions) (henge.Value, error) {
	b.before()
	return b.Bucket.Get(ctx, key, o)
}

func (b steppedBucket) Put(ctx context.Context, key string, value []byte, o henge.WriteOptions) (henge.Receipt, error) {
	b.before()
	return b.Bucket.Put(ctx, key, value, o)
}

func (b steppedBucket) Delete(ctx context.Context, key string, o henge.WriteOptions) (henge.Receipt, error) {
	b.before()
	return b.Bucket.Delete(ctx, key, o)
}

func beforeRequests(accounts kv.Unique[account], before func()) kv.Unique[account] {
	accounts.Records = steppedBucket{accounts.Records, before}
	accounts.Claims = steppedBucket{accounts.Claims, before}
	return accounts
}

// Two callers each stall before any one of their requests: the first until the second has stalled or finished, and the
// second until the first has finished. To the other, a stalled caller is the same as one that has crashed.
//
// In a script, "a" gives the contested value to the record a, "a=" gives it another, "-a" deletes it, and "!a" deletes it
// without releasing its claim. "+a" is like "a", but calls Create.
func TestUnique_Interleavings(t *testing.T) {
	must.SkipUnlessLong(t)
	for _, race := range []uniqueRace{
		{name: "two new records", first: "a", second: "b"},
		{name: "own stale claim", setup: "a !a", first: "b", second: "a"},
		{name: "two existing records", setup: "a= b=", first: "a", second: "b"},
		{name: "release and recreation", setup: "a", first: "-a", second: "-a a"},
		{name: "recreation during an intent", first: "a", second: "-a b a"},
		{name: "adopted intent", first: "a", second: "a -a b"},
		{name: "creations without reads", first: "+a", second: "+b"},
		{name: "release and creation without reads", setup: "a", first: "-a", second: "-a +b"},
	} {
		t.Run(race.name, func(t *testing.T) {
			withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
				const firstRequests, secondRequests = 10, 17
				for first := range firstRequests {
					for second := range secondRequests {
						race.run(t, accounts, first, second)
					}
				}
			})
		})
	}
}

type uniqueRace struct{ name, setup, first, second string }

func (race uniqueRace) run(t *testing.T, accounts kv.Unique[account], firstStall, secondStall int) {
	const stall = 2 * time.Second
	ctx := t.Context()
	email := fmt.Sprintf("stalls at %d and %d", firstStall, secondStall) // also ends the keys of this run

	runScript := func(script string, requestsLeft int) {
		caller := beforeRequests(accounts, func() {
			if requestsLeft == 0 {
				time.Sleep(stall)
			}
			requestsLeft--
		})
		for step := range strings.FieldsSeq(script) {
			var err error
			switch key := strings.Trim(step, "+-!=") + email; strings.Trim(step, "ab") {
			case "+":
				err = caller.Create(ctx, key, account{Email: email})
			case "-":
				err = caller.Delete(ctx, key)
			case "!":
				_, err = caller.Records.Delete(ctx, key, henge.WriteOptions{})
			case "=":
				err = caller.Update(ctx, key, setEmail(key))
			default:
				err = caller.Update(ctx, key, setEmail(email))
			}
			if errors.Is(err, kv.ErrTaken) {
				_, err = accounts.Find(ctx, email) // only a record may block a value
			}
			if err != nil {
				t.Errorf("%s: step %q: %v", email, step, err)
			}
		}
	}

	runScript(race.setup, -1)
	var callers sync.WaitGroup
	callers.Go(func() { runScript(race.first, firstStall) })
	time.Sleep(stall / 2)
	runScript(race.second, secondStall)
	callers.Wait()

	found, err := accounts.Find(ctx, email)
	if !henge.IsAbsent(err) {
		must.Do(t, err)
	}
	for _, key := range []string{"a" + email, "b" + email} {
		entry, err := accounts.Read(ctx, key)
		if hasValue := entry.Value.Email == email; hasValue != (found.Key == key) {
			t.Fatalf("%s: Find returns %q, but %q is %+v, %v", email, found.Key, key, entry.Value, err)
		}
	}
}

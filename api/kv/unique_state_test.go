package kv_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/feature/claimstate"
	"github.com/hengedb/henge/internal/testutil/must"
)

// An importer writes records as the command does.
type importer struct {
	t        *testing.T
	node     *henge.Node
	isKilled atomic.Bool // its requests no longer reach the node
}

func withImporter(t *testing.T, f func(t *testing.T, accounts kv.Unique[account], im *importer)) {
	synctest.Test(t, func(t *testing.T) {
		node := must.Get(henge.OpenInMemory(t.Context(), henge.Options{Partitions: 8}))(t)
		defer func() { must.Do(t, node.Close()) }()
		f(t, openRepaired(t, node), &importer{t: t, node: node})
	})
}

func (im *importer) hold(bucket string) (release func() error) {
	return must.Get(claimstate.Hold(im.t.Context(), claimstate.HoldOptions{
		Targets: []string{bucket},
		Buckets: func(ctx context.Context) ([]henge.BucketProperties, error) {
			if im.isKilled.Load() {
				return nil, henge.ErrClosed
			}
			return im.node.Buckets(ctx)
		},
		Open: func(name string) claimstate.Bucket { return im.node.Bucket(name) },
	}))(im.t)
}

func (im *importer) put(key, email string) {
	must.Get(kv.JSON[account]{Bucket: im.node.Bucket("accounts")}.Put(im.t.Context(), key, accountWith(email)))(im.t)
}

func (im *importer) run(key, email string) {
	release := im.hold("accounts")
	im.put(key, email)
	must.Do(im.t, release())
}

// No value is claimed until the last of two long imports has ended. Other calls, and imports of other buckets, are not
// affected.
func TestUnique_DuringImport(t *testing.T) {
	withImporter(t, func(t *testing.T, accounts kv.Unique[account], im *importer) {
		ctx := t.Context()
		must.Get(im.node.OpenBucket(ctx, "stock", henge.BucketSettings{Linearizable: true}))(t)
		releaseStock := im.hold("stock")
		must.Do(t, accounts.Create(ctx, "old", accountWith("o")))
		must.Do(t, releaseStock())

		first, second := im.hold("accounts"), im.hold("accounts")
		time.Sleep(5 * time.Minute)
		must.Do(t, first())
		must.Get(accounts.RepairAll(ctx))(t)
		im.put("a", "x")

		for _, err := range []error{accounts.Create(ctx, "b", accountWith("x")), accounts.Update(ctx, "b", setEmail("x"))} {
			if !errors.Is(err, henge.ErrNotReady) || henge.OutcomeOf(err) != henge.None {
				t.Errorf("got %v with the outcome %s, want ErrNotReady and none", err, henge.OutcomeOf(err))
			}
		}
		must.Do(t, accounts.Update(ctx, "old", setEmail("o")))
		wantOwner(t, accounts, "old", "o")

		must.Do(t, second())
		wantOwner(t, accounts, "a", "x")
		wantTaken(t, accounts.Create(ctx, "b", accountWith("x")), "x")
	})
}

// The hold of an import that was killed expires, and its records are then repaired.
func TestUnique_AfterKilledImport(t *testing.T) {
	withImporter(t, func(t *testing.T, accounts kv.Unique[account], im *importer) {
		release := im.hold("accounts")
		im.put("a", "x")
		im.isKilled.Store(true)

		time.Sleep(time.Minute)
		wantTaken(t, accounts.Create(t.Context(), "b", accountWith("x")), "x")
		wantError(t, release(), henge.ErrClosed)
	})
}

// The hold of an import that was killed also ends if other imports follow each other without a pause.
func TestUnique_KilledImportAmongOthers(t *testing.T) {
	withImporter(t, func(t *testing.T, accounts kv.Unique[account], im *importer) {
		killed := &importer{t: t, node: im.node}
		release := killed.hold("accounts")
		killed.isKilled.Store(true)

		for range 6 {
			time.Sleep(10 * time.Second)
			im.run("a", "x")
		}
		wantTaken(t, accounts.Create(t.Context(), "b", accountWith("x")), "x")
		wantError(t, release(), henge.ErrClosed)
	})
}

// An import that begins before anybody has repaired the claims of the previous one holds them from its start.
func TestUnique_ConsecutiveImports(t *testing.T) {
	withImporter(t, func(t *testing.T, accounts kv.Unique[account], im *importer) {
		must.Do(t, im.hold("accounts")())

		release := im.hold("accounts")
		defer func() { must.Do(t, release()) }()
		wantError(t, accounts.Create(t.Context(), "b", accountWith("y")), henge.ErrNotReady)
	})
}

// withUnusedClaims runs f during an import that has begun before the claims had a state.
func withUnusedClaims(t *testing.T, f func(t *testing.T, accounts kv.Unique[account], im *importer)) (releaseErr error) {
	synctest.Test(t, func(t *testing.T) {
		node := must.Get(henge.OpenInMemory(t.Context(), henge.Options{Partitions: 8}))(t)
		defer func() { must.Do(t, node.Close()) }()
		accounts := must.Get(kv.OpenUnique(t.Context(), node, "accounts", "emails", emailOf))(t)

		im := &importer{t: t, node: node}
		release := im.hold("accounts")
		defer func() { releaseErr = release() }()
		f(t, accounts, im)
	})
	return releaseErr
}

// However the claims are first used during an import, the value of a record that it writes next is not given away.
func TestUnique_FirstUseDuringImport(t *testing.T) {
	for name, use := range map[string]func(*testing.T, kv.Unique[account]){
		"Create": func(t *testing.T, u kv.Unique[account]) {
			if err := u.Create(t.Context(), "first", accountWith("y")); !errors.Is(err, henge.ErrNotReady) {
				t.Errorf("the first use returned %v, want ErrNotReady", err)
			}
		},
		"RepairAll": func(t *testing.T, u kv.Unique[account]) { must.Get(u.RepairAll(t.Context()))(t) },
	} {
		t.Run(name, func(t *testing.T) {
			must.Do(t, withUnusedClaims(t, func(t *testing.T, accounts kv.Unique[account], im *importer) {
				im.put("a", "early")
				use(t, accounts)
				im.put("b", "x")
				wantError(t, accounts.Create(t.Context(), "c", accountWith("x")), henge.ErrNotReady)
			}))
		})
	}
}

// A first use without records does not wait, so an import that has yet to write its first one fails.
func TestUnique_FirstUseBeforeFirstRecord(t *testing.T) {
	err := withUnusedClaims(t, func(t *testing.T, accounts kv.Unique[account], im *importer) {
		must.Do(t, accounts.Create(t.Context(), "first", accountWith("y")))
		im.put("a", "x")
	})
	if err == nil {
		t.Error("the import has succeeded, although values could be claimed while it ran")
	}
}

// An import runs before each request of a repair in turn, and the repair never counts for its record.
func TestUnique_ImportDuringRepair(t *testing.T) {
	for name, repair := range map[string]func(context.Context, kv.Unique[account]) error{
		"RepairAll": func(ctx context.Context, u kv.Unique[account]) error {
			_, err := u.RepairAll(ctx)
			return err
		},
		"Find": func(ctx context.Context, u kv.Unique[account]) error {
			_, err := u.Find(ctx, "early")
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			for index, hasImported := 0, true; hasImported; index++ {
				withImporter(t, func(t *testing.T, accounts kv.Unique[account], im *importer) {
					im.run("a", "early")
					hasImported = false

					must.Do(t, repair(t.Context(), beforeRequest(accounts, index, func() {
						hasImported = true
						im.run("b", "late")
						must.Get(claimstate.Edit(t.Context(), im.node.Bucket("emails"), func(s *claimstate.State) bool {
							s.Run = "of another caller, which has stalled"
							return true
						}))(t)
					})))
					if hasImported {
						wantTaken(t, accounts.Create(t.Context(), "c", accountWith("late")), "late")
					} else if index < 5 {
						t.Errorf("the repair sent only %d requests", index)
					}
				})
			}
		})
	}
}

// A repair that takes longer than any caller waits still ends, and concurrent callers do not repeat its work.
func TestUnique_RepairWithShortDeadlines(t *testing.T) {
	const records, callers = 400, 10
	withImporter(t, func(t *testing.T, accounts kv.Unique[account], im *importer) {
		release := im.hold("accounts")
		for i := range records {
			im.put(fmt.Sprint(i), fmt.Sprint(i))
		}
		must.Do(t, release())

		var recordRequests, timeouts atomic.Int32
		slow := beforeRequests(accounts, func() { time.Sleep(20 * time.Millisecond) })
		slow.Records = steppedBucket{slow.Records, func() { recordRequests.Add(1) }}
		var running sync.WaitGroup
		for i := range callers {
			running.Go(func() {
				for range 30 {
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					err := slow.Create(ctx, fmt.Sprint("new", i), accountWith(fmt.Sprint(records-1-i)))
					isLate := ctx.Err() != nil
					cancel()
					if !isLate {
						wantError(t, err, kv.ErrTaken)
						return
					}
					timeouts.Add(1)
				}
				t.Error("the repair has not ended")
			})
		}
		running.Wait()

		if timeouts.Load() == 0 || recordRequests.Load() > 2*records {
			t.Errorf("got %d timeouts and %d requests for %d records", timeouts.Load(), recordRequests.Load(), records)
		}
	})
}

// If an import has duplicated a value, a third record cannot take it, whichever of the two gives it up.
func TestUnique_ImportedDuplicate(t *testing.T) {
	withImporter(t, func(t *testing.T, accounts kv.Unique[account], im *importer) {
		ctx := t.Context()
		must.Do(t, accounts.Create(ctx, "a", accountWith("x")))
		im.run("b", "x")
		must.Do(t, accounts.Create(ctx, "other", accountWith("y")))

		must.Do(t, accounts.Delete(ctx, "a"))
		wantTaken(t, accounts.Create(ctx, "c", accountWith("x")), "x")

		must.Do(t, accounts.Delete(ctx, "b"))
		must.Get(accounts.RepairAll(ctx))(t)
		must.Do(t, accounts.Create(ctx, "c", accountWith("x")))
	})
}

// A bucket of claims that was repaired for other records is repaired again.
func TestUnique_OtherBucketOfRecords(t *testing.T) {
	withImporter(t, func(t *testing.T, _ kv.Unique[account], im *importer) {
		restored := must.Get(kv.OpenUnique(t.Context(), im.node, "restored", "emails", emailOf))(t)
		must.Get(kv.JSON[account]{Bucket: restored.Records}.Put(t.Context(), "a", accountWith("x")))(t)
		wantTaken(t, restored.Create(t.Context(), "b", accountWith("x")), "x")
	})
}

// A claim can name a record that cannot be decoded, and that may still have the value. The repair ends all the same, and that
// value stays taken when its owner is gone.
func TestUnique_RepairPassesUndecodableOwner(t *testing.T) {
	withImporter(t, func(t *testing.T, accounts kv.Unique[account], im *importer) {
		ctx := t.Context()
		must.Do(t, accounts.Create(ctx, "a", accountWith("x")))

		release := im.hold("accounts")
		must.Get(accounts.Records.Put(ctx, "a", []byte(`"no account"`), henge.WriteOptions{}))(t)
		im.put("b", "x")
		must.Do(t, release())

		must.Do(t, accounts.Create(ctx, "c", accountWith("y")))

		must.Get(accounts.Records.Delete(ctx, "a", henge.WriteOptions{}))(t)
		wantTaken(t, accounts.Create(ctx, "d", accountWith("x")), "x")
	})
}

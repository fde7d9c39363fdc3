package kv_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/feature/claimstate"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/replication/request"
)

// A listingImport is an import that lists the keys that it writes, as the command does.
type listingImport struct {
	*importer
	writes  claimstate.Writes
	release func() error
}

func (im *importer) begin() *listingImport {
	l := &listingImport{importer: &importer{t: im.t, node: im.node}}
	l.release = must.Get(claimstate.Hold(im.t.Context(), claimstate.HoldOptions{
		Targets: []string{"accounts", "emails"},
		Writes:  &l.writes,
		Buckets: func(ctx context.Context) ([]henge.BucketProperties, error) {
			if l.isKilled.Load() {
				return nil, henge.ErrClosed
			}
			return im.node.Buckets(ctx)
		},
		Open: func(name string) claimstate.Bucket { return im.node.Bucket(name) },
	}))(im.t)
	return l
}

func (l *listingImport) put(key, email string) {
	l.writes.Add("accounts", key)
	l.importer.put(key, email)
}

// runListing imports records whose addresses equal their keys.
func (im *importer) runListing(keys ...string) {
	l := im.begin()
	for _, key := range keys {
		l.put(key, key)
	}
	must.Do(im.t, l.release())
}

// releasedState is claimstate.State in release 0.14.0. Do not update this copy.
type releasedState struct {
	Records    string               `json:"records,omitempty"`
	Holders    map[string]time.Time `json:"holders,omitempty"`
	Run        string               `json:"run,omitempty"`
	IsNew      bool                 `json:"new,omitempty"`
	Repairer   string               `json:"repairer,omitempty"`
	Cursor     string               `json:"cursor,omitempty"`
	IsRepaired bool                 `json:"repaired,omitempty"`
	Shared     []string             `json:"shared,omitempty"`
}

// editAsReleased changes the state as a program of release 0.14.0 does. Its imports leave an absent state absent.
func (im *importer) editAsReleased(edit func(*releasedState)) {
	must.Get(im.node.Bucket("emails").UpdateWith(im.t.Context(), claimstate.Key, func(siblings []request.Sibling) (request.Merged, error) {
		if len(siblings) == 0 {
			return request.Merged{}, request.ErrUnchanged
		}

		var state releasedState
		must.Do(im.t, json.Unmarshal(siblings[0].Data, &state))
		edit(&state)

		ttl := request.NoTTL
		if len(state.Holders) > 0 {
			ttl = 30 * time.Second
		}
		data, err := json.Marshal(state)
		return request.Merged{Data: data, TTL: ttl}, err
	}))(im.t)
}

// runReleased imports a record as the command of release 0.14.0 does.
func (im *importer) runReleased(key string) {
	im.editAsReleased(func(s *releasedState) {
		*s = releasedState{Records: s.Records, Holders: s.Holders}
		if s.Holders == nil {
			s.Holders = map[string]time.Time{}
		}
		s.Holders["released"] = time.Time{}
	})
	im.put(key, key)
	im.editAsReleased(func(s *releasedState) { delete(s.Holders, "released") })
}

func numberedKeys(prefix string, n int) (keys []string) {
	for i := range n {
		keys = append(keys, fmt.Sprint(prefix, i))
	}
	return keys
}

// Imports that follow and overlap each other leave only their own records to be repaired, however Unique was opened.
func TestUnique_RepairsOnlyWrittenRecords(t *testing.T) {
	for _, isOpened := range []bool{true, false} {
		withImporter(t, func(t *testing.T, accounts kv.Unique[account], im *importer) {
			if !isOpened {
				accounts = kv.Unique[account]{Records: accounts.Records, Claims: accounts.Claims, Value: emailOf}
			}
			im.runListing(numberedKeys("old", 200)...)
			wantTaken(t, accounts.Create(t.Context(), "rival", accountWith("old99")), "old99") // on the second page

			im.runListing("a")
			overlapping := im.begin()
			overlapping.put("b\xff", "b")
			im.runListing("c")
			overlapping.writes.Add("accounts", "deleted")
			overlapping.writes.Add("accounts", "undecodable")
			must.Get(accounts.Records.Put(t.Context(), "undecodable", []byte("?"), henge.WriteOptions{}))(t)
			must.Do(t, overlapping.release())

			var requests atomic.Int32
			must.Do(t, beforeRequests(accounts, func() { requests.Add(1) }).Create(t.Context(), "new", accountWith("new")))
			if n := requests.Load(); n > 40 {
				t.Errorf("the first creation took %d requests", n)
			}
			for _, email := range []string{"a", "b", "c"} {
				wantTaken(t, accounts.Create(t.Context(), "rival", accountWith(email)), email)
			}
		})
	}
}

// A delete that stalls before it releases a claim must not free the value of the record that a restore has brought back.
func TestUnique_RepairStopsEarlierRelease(t *testing.T) {
	withImporter(t, func(t *testing.T, accounts kv.Unique[account], im *importer) {
		must.Do(t, accounts.Create(t.Context(), "x", accountWith("x")))
		must.Get(accounts.Records.Delete(t.Context(), "x", henge.WriteOptions{}))(t)
		claim := must.Get(accounts.Claims.Get(t.Context(), claimKey("x"), henge.ReadOptions{}))(t)

		im.runListing("x")
		must.Do(t, accounts.Create(t.Context(), "other", accountWith("other")))

		_, err := accounts.Claims.Delete(t.Context(), claimKey("x"), henge.WriteOptions{IfMatch: claim.ETag})
		if !errors.Is(err, henge.ErrPrecondition) {
			t.Errorf("the stalled release returned %v", err)
		}
		wantTaken(t, accounts.Create(t.Context(), "rival", accountWith("x")), "x")
	})
}

// In each case the address x has a record but no claim, and the list of written keys does not lead to it.
func TestUnique_IncompleteListRepairsAll(t *testing.T) {
	for name, prepare := range map[string]func(*testing.T, kv.Unique[account], *importer){
		"killed beside another import": func(t *testing.T, _ kv.Unique[account], im *importer) {
			killed, other := im.begin(), im.begin()
			killed.put("x", "x")
			killed.isKilled.Store(true)
			t.Cleanup(func() { _ = killed.release() }) // it only ends the rounds, because the node is closed by then
			time.Sleep(time.Minute)
			must.Do(t, other.release())
		},
		"an import of 0.14.0 before": func(_ *testing.T, _ kv.Unique[account], im *importer) {
			im.runReleased("x")
			im.runListing("a")
		},
		"an import of 0.14.0 meanwhile": func(t *testing.T, _ kv.Unique[account], im *importer) {
			l := im.begin()
			im.runReleased("x")
			time.Sleep(time.Second)
			must.Do(t, l.release())
		},
		"an import of 0.14.0 afterwards": func(_ *testing.T, _ kv.Unique[account], im *importer) {
			im.runListing("a")
			im.runReleased("x")
		},
		"too many keys": func(t *testing.T, _ kv.Unique[account], im *importer) {
			l := im.begin()
			for range 1001 {
				l.writes.Add("accounts", "repeated")
			}
			l.put("x", "x")
			must.Do(t, l.release())
		},
		"a claim was written": func(t *testing.T, accounts kv.Unique[account], im *importer) {
			must.Do(t, accounts.Create(t.Context(), "x", accountWith("x")))
			l := im.begin()
			l.writes.Add("emails", claimKey("x"))
			must.Get(accounts.Claims.Delete(t.Context(), claimKey("x"), henge.WriteOptions{}))(t)
			must.Do(t, l.release())
		},
		"the owner of a shared value was replaced": func(t *testing.T, accounts kv.Unique[account], im *importer) {
			must.Do(t, accounts.Create(t.Context(), "a", accountWith("x")))
			im.runListing("x")
			must.Do(t, accounts.Create(t.Context(), "b", accountWith("b")))
			im.runListing("a")
		},
	} {
		t.Run(name, func(t *testing.T) {
			withImporter(t, func(t *testing.T, accounts kv.Unique[account], im *importer) {
				prepare(t, accounts, im)
				wantTaken(t, accounts.Create(t.Context(), "rival", accountWith("x")), "x")
				wantOwner(t, accounts, "x", "x")
			})
		})
	}
}

// An import that has lost its hold reports that a repair has ended meanwhile, even if another import has begun since.
func TestUnique_StalledImportAfterRepair(t *testing.T) {
	withImporter(t, func(t *testing.T, accounts kv.Unique[account], im *importer) {
		stalled := im.begin()
		stalled.isKilled.Store(true)
		time.Sleep(time.Minute)
		must.Do(t, accounts.Create(t.Context(), "a", accountWith("a")))
		stalled.put("x", "x")
		im.runListing("b")

		stalled.isKilled.Store(false)
		if err := stalled.release(); err == nil {
			t.Error("the import has succeeded, although values could be claimed while it ran")
		}
		wantTaken(t, accounts.Create(t.Context(), "rival", accountWith("x")), "x")
	})
}

// The list of written keys does not apply to another bucket of records.
func TestUnique_ListOfOtherRecords(t *testing.T) {
	withImporter(t, func(t *testing.T, _ kv.Unique[account], im *importer) {
		restored := must.Get(kv.OpenUnique(t.Context(), im.node, "restored", "emails", emailOf))(t)
		must.Get(kv.JSON[account]{Bucket: restored.Records}.Put(t.Context(), "a", accountWith("x")))(t)
		im.runListing("b")
		wantTaken(t, restored.Create(t.Context(), "b", accountWith("x")), "x")
	})
}

// Before each request of a partial repair in turn, another import runs, or a program of 0.14.0 takes over and stalls.
func TestUnique_InterruptedPartialRepair(t *testing.T) {
	for name, interrupt := range map[string]func(*importer){
		"import":           func(im *importer) { im.runListing("late") },
		"import of 0.14.0": func(im *importer) { im.runReleased("late") },
		"repair of 0.14.0": func(im *importer) {
			im.runListing("late")
			im.editAsReleased(func(s *releasedState) {
				if s.IsRepaired || s.Cursor != "" {
					im.t.Errorf("release 0.14.0 would skip records in the state %+v", s)
				}
				s.Run, s.Repairer = "released", "released"
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			for index, isInterrupted := 0, true; isInterrupted; index++ {
				withImporter(t, func(t *testing.T, accounts kv.Unique[account], im *importer) {
					im.runListing("early")
					isInterrupted = false
					must.Get(beforeRequest(accounts, index, func() {
						isInterrupted = true
						interrupt(im)
					}).Find(t.Context(), "early"))(t)

					if isInterrupted {
						wantTaken(t, accounts.Create(t.Context(), "rival", accountWith("late")), "late")
					} else if index < 5 {
						t.Errorf("the repair sent only %d requests", index)
					}
				})
			}
		})
	}
}

// In a random order, imports of both releases begin, write, end and are killed, and callers repair. No caller gets the
// address of an imported record.
func TestUnique_RandomImports(t *testing.T) {
	random := rand.New(rand.NewPCG(seeds.Next(t), 0))
	for range seeds.Count(t, 10) {
		runRandomImports(t, random)
	}
}

func runRandomImports(t *testing.T, random *rand.Rand) {
	const steps = 300 // each full repair reads all records, so longer runs would take quadratic time
	withImporter(t, func(t *testing.T, accounts kv.Unique[account], im *importer) {
		var running []*listingImport
		var unchecked []string
		checked := 0
		for step := range steps {
			key := fmt.Sprint("k", step)
			switch action := random.IntN(12); {
			case action < 2 && len(running) < 3:
				running = append(running, im.begin())
			case action < 4 && len(running) > 0:
				running[random.IntN(len(running))].put(key, key)
				unchecked = append(unchecked, key)
			case action < 7 && len(running) > 0:
				must.Do(t, running[0].release())
				running = running[1:]
			case action == 7 && len(running) > 0:
				killed := running[len(running)-1]
				running = running[:len(running)-1]
				killed.isKilled.Store(true)
				t.Cleanup(func() { _ = killed.release() }) // it only ends the rounds, because the node is closed by then
				time.Sleep(time.Duration(random.IntN(45)) * time.Second)
			case action == 8:
				im.runReleased(key)
				unchecked = append(unchecked, key)
			default:
				for len(unchecked) > 0 {
					err := accounts.Create(t.Context(), "rival", accountWith(unchecked[0]))
					if errors.Is(err, henge.ErrNotReady) {
						time.Sleep(5 * time.Second)
						break
					}
					wantTaken(t, err, unchecked[0])
					unchecked = unchecked[1:]
					checked++
				}
			}
		}

		for _, l := range running {
			must.Do(t, l.release())
		}
		if checked < steps/50 {
			t.Errorf("only %d addresses were checked in %d steps", checked, steps)
		}
	})
}

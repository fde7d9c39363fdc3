package replication

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// scanRegister returns the value of registerKey in a scan with values, or "" if the scan omits the key.
func (n *testNode) scanRegister(t *testing.T, cursor string) (value string) {
	t.Helper()
	for entry, err := range n.Scan(t.Context(), registerKey.Bucket, request.ScanOptions{Values: true, Cursor: cursor}) {
		must.Do(t, err)
		value = string(entry.Value.Latest())
	}
	return value
}

// watchRegister returns the last value of registerKey that a feed sends before it is current, and its last cursor.
func (n *testNode) watchRegister(t *testing.T, since string) (value, cursor string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for event, err := range n.Changes(ctx, registerKey.Bucket, request.ChangeOptions{Since: since, Values: true, UntilNow: true}) {
		must.Do(t, err)
		if event.Current {
			return value, event.Cursor
		}
		value = string(event.Value.Latest())
	}
	t.Fatal("the feed ended before it was current")
	return "", ""
}

// logRegisterChanges enables the change log of the linearizable bucket, and returns a cursor at its end.
func (n *testNode) logRegisterChanges(t *testing.T) (cursor string) {
	t.Helper()
	must.Get(n.SetBucket(t.Context(), registerKey.Bucket, func(b ring.Bucket) (ring.Bucket, error) {
		b.Changes = ring.LogChanges
		return b, nil
	}))(t)
	time.Sleep(time.Second)
	_, cursor = n.watchRegister(t, request.SinceStart)
	return cursor
}

// backupSources are the ways in which a backup reads registerKey.
var backupSources = map[string]func(t *testing.T, n *testNode, since string) string{
	"key order":  func(t *testing.T, n *testNode, _ string) string { return n.scanRegister(t, "") },
	"ring order": func(t *testing.T, n *testNode, _ string) string { return n.scanRegister(t, request.CursorAt(0)) },
	"listing": func(t *testing.T, n *testNode, _ string) string {
		value, _ := n.watchRegister(t, request.SinceStart)
		return value
	},
	"changes": func(t *testing.T, n *testNode, since string) string {
		value, _ := n.watchRegister(t, since)
		return value
	},
}

// One replica has accepted a put or a delete whose coordinator has gone. Whatever a backup's source then returns must
// remain the key's value, even if that replica is cut off afterwards.
func TestLinearizable_BackupSourcesOmitLostProposal(t *testing.T) {
	proposals := map[string]struct{ op, value string }{
		"put":       {datapath.OpPut, "proposed"},
		"large put": {datapath.OpPut, strings.Repeat("p", 300<<10)},
		"delete":    {datapath.OpDelete, ""},
	}

	for source, read := range backupSources {
		for kind, proposal := range proposals {
			t.Run(source+"/"+kind, func(t *testing.T) {
				inLinearizableCluster(t, 3, func(t *testing.T, c *cluster, p []*testNode) {
					since := p[0].logRegisterChanges(t)
					must.Get(p[0].putRegister(t, "chosen", request.WriteOptions{W: request.All}))(t)

					write := p[0].prepareWrite(t, proposal.op, registerKey, proposal.value, request.WriteOptions{Timeout: request.MaxTimeout})
					must.Do(t, write.storeLocally(t))
					saved := read(t, p[0], since)

					c.splitNetwork(p[:1], p[1:])
					got, _ := p[1].Get(t.Context(), registerKey.Bucket, registerKey.Key, request.ReadOptions{})
					if got.Answers.Got < got.Answers.Need || string(got.Latest()) != saved {
						t.Errorf("the backup has %.10q, but the key then has %.10q", saved, got.Latest())
					}
				})
			})
		}
	}
}

// Repair gives a majority a proposal that a later ballot has not seen. A scan must not return it and then lose it.
func TestLinearizable_ScanCountsOnlyVotes(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, c *cluster, p []*testNode) {
		old := must.Get(p[0].putRegister(t, "old", request.WriteOptions{W: request.All}))(t)
		p[0].acceptOnlyHere(t, "first", request.WriteOptions{IfMatch: old.ETag})
		c.splitNetwork(p[:1], p[2:])
		second := p[2].prepareRegisterPut(t, "second", request.WriteOptions{IfMatch: old.ETag})
		must.Get(p[1].replica.JoinLocal(t.Context(), registerKey, p[0].storedRegister(t), storage.KindRepair))(t)

		saved := p[0].scanRegister(t, "")
		if _, err := second.commit(t); saved == "first" && err == nil {
			t.Error("the scan returned one write, and another write on the same version succeeded")
		}
	})
}

// A scan needs no gets for the values that a majority has accepted.
func TestLinearizable_ScanOfChosenValues(t *testing.T) {
	inLinearizableCluster(t, 3, func(t *testing.T, _ *cluster, p []*testNode) {
		const keys = 20
		for i := range keys {
			must.Get(p[0].Put(t.Context(), "b", fmt.Sprint(i), []byte("v"), request.WriteOptions{W: request.All}))(t)
		}
		for _, n := range p {
			defer n.machine.Hold(message.MethodPrepare).Release() // a get would time out
		}

		for _, cursor := range []string{"", request.CursorAt(0)} {
			listed := 0
			for _, err := range p[0].Scan(t.Context(), "b", request.ScanOptions{Values: true, Cursor: cursor}) {
				must.Do(t, err)
				listed++
			}
			if listed != keys {
				t.Errorf("the scan from %q listed %d keys, want %d", cursor, listed, keys)
			}
		}
	})
}

// A backup's feed withholds a proposal that only a minority has. If that is chosen after all, the feed must send it.
func TestLinearizable_BackupFeedSendsLateProposal(t *testing.T) {
	inLinearizableCluster(t, 4, func(t *testing.T, c *cluster, p []*testNode) {
		watcher := c.nodes[slices.IndexFunc(c.nodes, func(n *testNode) bool { return !slices.Contains(p, n) })]
		since := watcher.logRegisterChanges(t)
		must.Get(p[0].putRegister(t, "old", request.WriteOptions{W: request.All}))(t)

		// The coordinator cannot see the proposal, and read repair does not spread it.
		c.splitNetwork(p[:1], p[2:])
		p[2].acceptOnlyHere(t, "late", request.WriteOptions{})
		defer watcher.machine.Hold(message.MethodJoin).Release()

		feed := must.Get(watcher.Watch("b", request.ChangeOptions{Since: since, Values: true, UntilNow: true}))(t)
		defer feed.Close()
		var value string
		expectValue := func(want string) {
			t.Helper()
			for range 8 {
				for _, event := range must.Get(feed.Next(t.Context(), 100*time.Millisecond))(t) {
					if !event.Current {
						value = string(event.Value.Latest())
					}
				}
				time.Sleep(50 * time.Millisecond)
			}
			if value != want {
				t.Fatalf("the feed has last sent %q, want %q", value, want)
			}
		}
		expectValue("old")

		c.splitNetwork(p[:1], p[1:])
		p[1].expectRegister(t, "late")
		c.healAround(p[0], p[1:]...)
		expectValue("late")
	})
}

// A coordinator cannot send large packets, and so is left with a proposal that it can neither get chosen nor ignore. Its
// scans report that, and a backup that fails over to another node gets the chosen value.
func TestLinearizable_BackupBehindBlackHole(t *testing.T) {
	for source, read := range backupSources {
		t.Run(source, func(t *testing.T) {
			inLinearizableCluster(t, 3, func(t *testing.T, _ *cluster, p []*testNode) {
				since := p[0].logRegisterChanges(t)
				must.Get(p[0].putRegister(t, "chosen", request.WriteOptions{W: request.All}))(t)

				p[0].machine.MaxPacketBytes.Store(1400)
				if _, err := p[0].putRegister(t, strings.Repeat("p", 70<<10), request.WriteOptions{}); request.OutcomeOf(err) != request.Unknown {
					t.Fatalf("the large put returned %v, want an unknown outcome", err)
				}
				time.Sleep(5 * time.Second)

				var scanErr error
				for _, err := range p[0].Scan(t.Context(), registerKey.Bucket, request.ScanOptions{Values: true}) {
					scanErr = err
				}
				if scanErr == nil {
					t.Error("the coordinator's scan has succeeded")
				}
				if got := read(t, p[1], since); got != "chosen" {
					t.Errorf("the backup has %.10q, want the chosen value", got)
				}
			})
		})
	}
}

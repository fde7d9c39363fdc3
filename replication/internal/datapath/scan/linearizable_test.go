package scan_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// scanRegister returns the value of RegisterKey in a scan with values, or "" if the scan omits the key.
func scanRegister(t *testing.T, n *nodetest.Node, cursor string) (value string) {
	t.Helper()
	for entry, err := range n.Scan(t.Context(), nodetest.RegisterKey.Bucket, request.ScanOptions{Values: true, Cursor: cursor}) {
		must.Do(t, err)
		value = string(entry.Value.Latest())
	}
	return value
}

// watchRegister returns the last value of RegisterKey that a feed sends before it is current, and its last cursor.
func watchRegister(t *testing.T, n *nodetest.Node, since string) (value, cursor string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for event, err := range n.Changes(ctx, nodetest.RegisterKey.Bucket, request.ChangeOptions{Since: since, Values: true, UntilNow: true}) {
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
func logRegisterChanges(t *testing.T, n *nodetest.Node) (cursor string) {
	t.Helper()
	must.Get(n.SetBucket(t.Context(), nodetest.RegisterKey.Bucket, func(b ring.Bucket) (ring.Bucket, error) {
		b.Changes = ring.LogChanges
		return b, nil
	}))(t)
	time.Sleep(time.Second)
	_, cursor = watchRegister(t, n, request.SinceStart)
	return cursor
}

// backupSources are the ways in which a backup reads RegisterKey.
var backupSources = map[string]func(t *testing.T, n *nodetest.Node, since string) string{
	"key order":  func(t *testing.T, n *nodetest.Node, _ string) string { return scanRegister(t, n, "") },
	"ring order": func(t *testing.T, n *nodetest.Node, _ string) string { return scanRegister(t, n, request.CursorAt(0)) },
	"listing": func(t *testing.T, n *nodetest.Node, _ string) string {
		value, _ := watchRegister(t, n, request.SinceStart)
		return value
	},
	"changes": func(t *testing.T, n *nodetest.Node, since string) string {
		value, _ := watchRegister(t, n, since)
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
				nodetest.RunLinearizable(t, 3, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
					since := logRegisterChanges(t, p[0])
					must.Get(p[0].PutRegister(t, "chosen", request.WriteOptions{W: request.All}))(t)

					write := p[0].PrepareWrite(t, proposal.op, nodetest.RegisterKey, proposal.value, request.WriteOptions{Timeout: request.MaxTimeout})
					must.Do(t, write.StoreLocally(t))
					saved := read(t, p[0], since)

					c.SplitNetwork(p[:1], p[1:])
					got, _ := p[1].Get(t.Context(), nodetest.RegisterKey.Bucket, nodetest.RegisterKey.Key, request.ReadOptions{})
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
	nodetest.RunLinearizable(t, 3, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		old := must.Get(p[0].PutRegister(t, "old", request.WriteOptions{W: request.All}))(t)
		p[0].AcceptOnlyHere(t, "first", request.WriteOptions{IfMatch: old.ETag})
		c.SplitNetwork(p[:1], p[2:])
		second := p[2].PrepareRegisterPut(t, "second", request.WriteOptions{IfMatch: old.ETag})
		must.Get(p[1].Replica.JoinLocal(t.Context(), nodetest.RegisterKey, p[0].StoredRegister(t), storage.KindRepair))(t)

		saved := scanRegister(t, p[0], "")
		if _, err := second.Commit(t); saved == "first" && err == nil {
			t.Error("the scan returned one write, and another write on the same version succeeded")
		}
	})
}

// A scan needs no gets for the values that a majority has accepted.
func TestLinearizable_ScanOfChosenValues(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
		const keys = 20
		for i := range keys {
			must.Get(p[0].Put(t.Context(), "b", fmt.Sprint(i), []byte("v"), request.WriteOptions{W: request.All}))(t)
		}
		for _, n := range p {
			defer n.Machine.Hold(message.MethodPrepare).Release() // a get would time out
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
	nodetest.RunLinearizable(t, 4, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		watcher := c.Nodes[slices.IndexFunc(c.Nodes, func(n *nodetest.Node) bool { return !slices.Contains(p, n) })]
		since := logRegisterChanges(t, watcher)
		must.Get(p[0].PutRegister(t, "old", request.WriteOptions{W: request.All}))(t)

		// The coordinator cannot see the proposal, and read repair does not spread it.
		c.SplitNetwork(p[:1], p[2:])
		p[2].AcceptOnlyHere(t, "late", request.WriteOptions{})
		defer watcher.Machine.Hold(message.MethodJoin).Release()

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

		c.SplitNetwork(p[:1], p[1:])
		p[1].ExpectRegister(t, "late")
		c.HealAround(p[0], p[1:]...)
		expectValue("late")
	})
}

// A coordinator cannot send large packets, and so is left with a proposal that it can neither get chosen nor ignore. Its
// scans report that, and a backup that fails over to another node gets the chosen value.
func TestLinearizable_BackupBehindBlackHole(t *testing.T) {
	for source, read := range backupSources {
		t.Run(source, func(t *testing.T) {
			nodetest.RunLinearizable(t, 3, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
				since := logRegisterChanges(t, p[0])
				must.Get(p[0].PutRegister(t, "chosen", request.WriteOptions{W: request.All}))(t)

				p[0].Machine.MaxPacketBytes.Store(1400)
				if _, err := p[0].PutRegister(t, strings.Repeat("p", 70<<10), request.WriteOptions{}); request.OutcomeOf(err) != request.Unknown {
					t.Fatalf("the large put returned %v, want an unknown outcome", err)
				}
				time.Sleep(5 * time.Second)

				var scanErr error
				for _, err := range p[0].Scan(t.Context(), nodetest.RegisterKey.Bucket, request.ScanOptions{Values: true}) {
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

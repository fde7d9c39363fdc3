//go:build long

package sim_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/backup"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/sim"
	"github.com/hengedb/henge/replication/request"
)

// Backups are taken while clients write to five nodes that crash one after the other. Clusters of other sizes that
// are restored from them have every write acknowledged before the last backup began, or one that replaced it.
func TestBackup_UnderFaults(t *testing.T) {
	must.SkipUnlessLong(t)
	seeds.Over(t, 4*time.Second, 2, func(t *testing.T, seed uint64) {
		sim.Test(t, sim.Options{Nodes: 5, Seed: seed}, func(t *testing.T, l *sim.Lab) {
			incremental := seed%2 == 1
			must.Get(l.Nodes()[0].Process().CreateBucket(t.Context(), "carts", henge.BucketChange{Changes: &incremental}))(t)
			work := sim.Workload{Bucket: "carts", Keys: 40, Careful: true, Mortal: true}
			const duration = 2 * time.Minute
			plan := sim.Draw(seed, l.Names(), duration, sim.Faults{sim.FaultKill, sim.FaultPower, sim.FaultReset})
			working, stop := context.WithCancel(t.Context())
			defer stop()
			done := make(chan error, 2)
			go func() { done <- l.Serve(t.Context(), working, work) }()
			go func() { done <- l.Apply(t.Context(), plan) }()
			dir, opsBefore := t.TempDir(), 0
			for start := time.Now(); time.Since(start) < duration; time.Sleep(15 * time.Second) {
				opsBefore = len(l.History.History())
				backUpWithRetries(t, l, dir, work.Bucket)
			}
			h := l.History.History()
			stop()
			must.Do(t, errors.Join(<-done, <-done))
			for _, size := range []int{1, 3} {
				if r := checker.Restored(restoreAndRead(t, l, dir, size, work, h), opsBefore); r.Valid() != checker.Valid {
					t.Errorf("seed %d, restored into %d nodes: %v", seed, size, r)
				}
			}
		})
	})
}

// backUpWithRetries moves on to another node if one crashes, as the HTTP client does.
func backUpWithRetries(t *testing.T, l *sim.Lab, dir, bucket string) {
	t.Helper()
	for attempt := 0; ; attempt++ {
		n := l.Nodes()[attempt%len(l.Nodes())]
		if !n.Serving() {
			continue
		}
		process := n.Process()
		_, err := backup.Create(t.Context(), backup.Embedded(process), dir, backup.Options{Buckets: []string{bucket}})
		if err == nil && n.Alive(process) {
			return
		}
		if attempt > 100 {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
	}
}

// restoreAndRead restores the backup into a new cluster, and appends a final read of each key to the history.
func restoreAndRead(t *testing.T, l *sim.Lab, dir string, size int, w sim.Workload, h history.History) history.History {
	t.Helper()
	memory := henge.NewMemory(size)
	var nodes []*henge.Node
	for i := range size {
		nodes = append(nodes, must.Get(memory.Open(t.Context(), fmt.Sprint("r", i), henge.Options{}))(t))
		defer nodes[i].Close() //nolint:errcheck // test cleanup
	}
	for _, n := range nodes {
		must.Do(t, n.Ready(t.Context()))
	}
	must.Do(t, backup.Restore(t.Context(), backup.Embedded(nodes[0]), dir, backup.RestoreOptions{}))
	for _, key := range w.AllKeys() {
		read := history.Op{Process: 1000, Type: history.Invoke, F: history.Get, Bucket: w.Bucket, Key: key, Session: history.Final, Index: len(h), T: l.Now()}
		h = append(h, read)
		value, err := nodes[0].Bucket(w.Bucket).Get(t.Context(), key, henge.ReadOptions{})
		if err != nil && !errors.Is(err, request.ErrNotFound) {
			t.Error(err)
		}
		for _, s := range value.Siblings {
			read.Values = append(read.Values, string(s.Data))
		}
		read.Type, read.Index, read.T = history.OK, len(h), l.Now()
		h = append(h, read)
	}
	return h
}

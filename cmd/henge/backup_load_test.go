//go:build unix

package main

import (
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

// counterLog records the last acknowledged number of each key. Numbers only grow.
type counterLog struct {
	mu    sync.Mutex
	acked map[string]int
}

func (c *counterLog) snapshot() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.acked)
}

// write stores increasing numbers until ctx is done.
func (c *counterLog) write(ctx context.Context, b *client.Bucket, writer int) {
	for n := 1; ctx.Err() == nil; n++ {
		key := fmt.Sprintf("%d/%d", writer, n%50)
		if _, err := b.Put(ctx, key, []byte(strconv.Itoa(n)), client.WriteOptions{}); err == nil {
			c.mu.Lock()
			c.acked[key] = n
			c.mu.Unlock()
		}
	}
}

// With real processes, concurrent writers and a killed node, a backup has every write that was acknowledged before
// it began, or a later one.
func TestBackup_ConcurrentWritesAndCrash(t *testing.T) {
	t.Parallel()
	d := startDev(t, hengeBinary(t), filepath.Join(t.TempDir(), "cluster"), 3, freePorts(t, 3))
	defer d.stop(syscall.SIGTERM)
	s := testShell{t: t, url: d.nodes[0].URL}
	s.run(exit.OK, "bucket", "create", "changes", "--changes")
	s.run(exit.OK, "bucket", "create", "plain")
	c := must.Get(client.New(client.Options{URLs: []string{s.url}}))(t)
	defer c.Close() //nolint:errcheck // test cleanup
	logs := map[string]*counterLog{"changes": {acked: map[string]int{}}, "plain": {acked: map[string]int{}}}
	ctx, stop := context.WithCancel(t.Context())
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop()
	for bucket, counters := range logs {
		for w := range 4 {
			writers.Go(func() { counters.write(ctx, c.Bucket(bucket), w) })
		}
	}

	dir, before := filepath.Join(t.TempDir(), "backup"), map[string]map[string]int{}
	for round := range 2 {
		time.Sleep(2 * time.Second)
		if round == 1 {
			must.Do(t, syscall.Kill(d.nodes[2].PID, syscall.SIGKILL))
			time.AfterFunc(2*time.Second, stop) // under continuous writes, an incremental backup takes a minute
		}
		for bucket, counters := range logs {
			before[bucket] = counters.snapshot()
		}
		s.run(exit.OK, "backup", dir)
	}
	to := startNode(t)
	to.run(exit.OK, "restore", dir)
	restored := must.Get(client.New(client.Options{URLs: []string{to.url}}))(t)
	defer restored.Close() //nolint:errcheck // test cleanup
	for bucket, keys := range before {
		if len(keys) < 100 {
			t.Errorf("bucket %s: only %d keys were stored", bucket, len(keys))
		}
		for key, minimum := range keys {
			value, err := restored.Bucket(bucket).Get(t.Context(), key, client.ReadOptions{})
			if got, _ := strconv.Atoi(string(value.Latest())); err != nil || got < minimum {
				t.Errorf("bucket %s, key %s: %d after the restore, want %d or more: %v", bucket, key, got, minimum, err)
			}
		}
	}
}

package integration

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// Of three nodes that leave a cluster of five at once, two hand over their data, and the third is still needed.
func TestLeave_Concurrent(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 5, func(t *testing.T, c *testCluster) {
		const keys = 50
		ctx := t.Context()
		for i := range keys {
			must.Get(c.nodes[0].Bucket("default").Put(ctx, usageKey(i), usageValue, henge.WriteOptions{}))(t)
		}

		results := make(chan error)
		for i := range 3 {
			go func() {
				err := c.nodes[i].Leave(ctx)
				if err == nil {
					c.close(i)
				}
				results <- err
			}()
		}
		errs := []error{<-results, <-results, <-results}
		time.Sleep(time.Second)

		if l := c.nodes[4].Layout(); !errors.Is(errors.Join(errs...), henge.ErrUnsafe) || len(l.Nodes) != 3 || l.Change != nil || len(l.Staged) > 0 {
			t.Fatalf("results %v, layout %+v", errs, l)
		}
		for i := range keys {
			must.Get(c.nodes[4].Bucket("default").Get(ctx, usageKey(i), henge.ReadOptions{R: henge.All}))(t)
		}
	})
}

// Leave neither applies an operator's staged steps nor overrides a revert, and Close ends it.
func TestLeave_Interrupted(t *testing.T) {
	withClusterOptions(t, 4, func(o *henge.Options) { o.Partitions = 32 }, func(t *testing.T, c *testCluster) {
		ctx, node := t.Context(), c.nodes[3]
		must.Do(t, node.Stage(ctx, henge.LayoutStep{Verb: "remove", Node: "n1"}))
		if err := node.Leave(ctx); !errors.Is(err, henge.ErrUnsafe) || len(node.Layout().Staged) != 1 {
			t.Errorf("with a staged step: %v", err)
		}
		must.Do(t, node.Unstage(ctx))

		c.close(0) // so that the removal cannot finish
		result := make(chan error, 1)
		go func() { result <- node.Leave(ctx) }()
		time.Sleep(5 * time.Second)
		must.Do(t, node.RevertChange(ctx))
		if err := <-result; !errors.Is(err, henge.ErrNoChange) {
			t.Errorf("after a revert: %v", err)
		}

		go func() { result <- node.Leave(ctx) }()
		synctest.Wait()
		c.close(3)
		if err := <-result; !errors.Is(err, henge.ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	})
}

// If a node starts again after it has left, its log and the cluster's status say how to add it.
func TestLeave_StartsAgain(t *testing.T) {
	withClusterOptions(t, 4, func(o *henge.Options) { o.Partitions = 32 }, func(t *testing.T, c *testCluster) {
		ctx, id := t.Context(), c.nodes[3].ID().String()
		must.Do(t, c.nodes[3].Leave(ctx))
		c.close(3)

		var log bytes.Buffer
		c.configure = func(o *henge.Options) { o.Logger = slog.New(slog.NewTextHandler(&log, nil)) }
		c.open(3)
		time.Sleep(5 * time.Second)
		must.Do(t, c.nodes[3].Leave(ctx))
		if why := must.Get(c.nodes[0].View(ctx))(t).Verdict.Why; !strings.Contains(why, "henge layout stage add n4") {
			t.Errorf("the status says %q", why)
		}

		must.Do(t, c.nodes[0].Stage(ctx, henge.LayoutStep{Verb: "add", Node: id}))
		must.Do(t, c.nodes[0].Apply(ctx, must.Get(c.nodes[0].Plan(ctx))(t).Hash))
		c.waitReady()
		c.close(3)
		if n := strings.Count(log.String(), "henge layout stage add "+id); n != 1 {
			t.Errorf("the command was logged %d times:\n%s", n, &log)
		}
	})
}

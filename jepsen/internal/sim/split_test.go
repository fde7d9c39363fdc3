package sim

import (
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// afterSplit runs an operation on n1 for each of several keys, each time just after a new network partition that leaves
// only n1 and n2 of nine nodes connected. prepare runs between the partition and the operation.
func afterSplit(t *testing.T, prepare func(l *Lab), op func(t *testing.T, l *Lab, key string)) {
	t.Helper()
	withLab(t, Options{Nodes: 9, Seed: 7}, func(t *testing.T, l *Lab) {
		for i := range 12 {
			time.Sleep(settleTime)
			l.Net.Split(l.Names()[:2], l.Names()[2:])
			prepare(l)
			op(t, l, fmt.Sprintf("k%d", i))
			l.Net.Heal()
		}
	})
}

// Law 4 holds from the first moment of a network partition, when no node knows yet which of the others are reachable.
func TestSplit_FirstWriteSucceeds(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, opts := range map[string]henge.WriteOptions{"plain": {}, "conditional": {IfNoneMatch: "*", Strict: henge.Off}} {
		t.Run(name, func(t *testing.T) {
			afterSplit(t, func(*Lab) {}, func(t *testing.T, l *Lab, key string) {
				opts.Return = true
				started := time.Now()
				receipt, err := l.Node("n1").Process().Bucket("default").Put(t.Context(), key, []byte("v"), opts)
				if err != nil {
					t.Fatalf("put %s: %v", key, err)
				}
				if opts.IfNoneMatch == "" || receipt.Primary > 0 {
					return
				}

				// A conditional write fails over before its first copy expires, but responds only afterwards.
				const copyLifetime = 750 * time.Millisecond
				if delay := receipt.Value.Siblings[0].Modified.Sub(started); delay >= copyLifetime {
					t.Errorf("put %s was applied after %v, so it waited for a coordinator that is cut off", key, delay)
				}
				if took := time.Since(started); took < copyLifetime {
					t.Errorf("put %s returned after %v, when its silent coordinator could still apply it", key, took)
				}
			})
		})
	}
}

// If a side of a network partition has W nodes only in the old and the new replica set together, a write must count
// them in both sets, without first waiting for each of the other side's nodes in turn.
func TestSplit_FirstWriteSucceedsDuringRebalance(t *testing.T) {
	withLab(t, Options{Nodes: 8, Spares: 1, Seed: 7}, func(t *testing.T, l *Lab) {
		ctx := t.Context()
		time.Sleep(settleTime)
		must.Do(t, l.Do(ctx, Step{Do: ChangeAdd, Node: "n9"}))

		// Cut off n1 and the new node while it copies partitions. They have no majority, so they stay in that phase.
		isCopying := func(name string) bool {
			node := l.Node(name).Process()
			return node != nil && node.Layout().Change != nil && node.Layout().Change.Phases[ring.PhaseCopy] > 0
		}
		for began := time.Now(); !isCopying("n1") || !isCopying("n9"); time.Sleep(time.Millisecond) {
			if time.Since(began) > time.Minute {
				t.Fatal("n9 does not begin to copy partitions")
			}
		}
		l.Net.Split([]string{"n1", "n9"}, nodeNames(2, 8))

		// Write enough keys to reach the partitions that are moving.
		bucket := l.Node("n1").Process().Bucket("default")
		var puts sync.WaitGroup
		for name, opts := range map[string]henge.WriteOptions{"plain": {}, "conditional": {IfNoneMatch: "*", Strict: henge.Off}} {
			for i := range 32 {
				puts.Go(func() {
					if _, err := bucket.Put(ctx, fmt.Sprint(name, i), []byte("v"), opts); err != nil {
						t.Error(err)
					}
				})
			}
		}
		puts.Wait()
	})
}

// Unresponsive nodes that gossip still lists must not use up a read's limit on fallbacks.
func TestSplit_ReadFindsLastFallback(t *testing.T) {
	must.SkipUnlessLong(t)
	afterSplit(t, func(*Lab) { time.Sleep(3 * time.Second) }, func(t *testing.T, l *Lab, key string) {
		value, err := l.Node("n1").Process().Bucket("default").Get(t.Context(), key, henge.ReadOptions{})

		want := henge.ErrNotFound
		if value.Answers.Primary == 0 {
			want = henge.ErrNoReplica
		}
		if !errors.Is(err, want) || value.Answers.Got != 2 {
			t.Errorf("get %s: %v after %d responses; want %v after those of n1 and n2", key, err, value.Answers.Got, want)
		}
	})
}

// The hybrid clock of an idle node stops at its persisted bound. A write that takes its timestamp before it reads must
// restart the clock first, or it loses to an earlier write on the other side of a network partition.
func TestSplit_LaterWriteOnIdleNodeWins(t *testing.T) {
	cases := map[string]henge.WriteOptions{
		"operation ID": {OpID: "later"},
		"conditional":  {IfNoneMatch: "*", Strict: henge.Off},
	}
	for name, opts := range cases {
		t.Run(name, func(t *testing.T) {
			withLab(t, Options{Nodes: 3, Seed: 7}, func(t *testing.T, l *Lab) {
				ctx := t.Context()
				bucketOn := func(node string) *henge.Bucket { return l.Node(node).Process().Bucket("latest") }
				settings := henge.BucketSettings{Policy: henge.PolicyLWW}
				must.Get(l.Node("n1").Process().CreateBucket(ctx, "latest", settings.Change()))(t)
				time.Sleep(settleTime)

				l.Net.Split([]string{"n1", "n2"}, []string{"n3"})
				time.Sleep(settleTime)
				must.Get(bucketOn("n3").Put(ctx, "k", []byte("earlier"), henge.WriteOptions{W: 1}))(t)
				time.Sleep(time.Second)
				must.Get(bucketOn("n1").Put(ctx, "k", []byte("later"), opts))(t)

				l.Net.Heal()
				time.Sleep(2 * settleTime)
				value := must.Get(bucketOn("n1").Get(ctx, "k", henge.ReadOptions{R: 3}))(t)
				if got := string(value.Siblings[0].Data); got != "later" {
					t.Errorf("got %q, want the later write", got)
				}
			})
		})
	}
}

// A hint's age keeps growing on an idle node, although the hybrid clock that dated the hint has stopped.
func TestSplit_HintAgeOnIdleNode(t *testing.T) {
	cases := map[string]func(t *testing.T, n *henge.Node) time.Duration{
		"status": func(t *testing.T, n *henge.Node) time.Duration { return n.Status(t.Context()).Hints.Oldest },
		"explain": func(t *testing.T, n *henge.Node) (age time.Duration) {
			for _, r := range must.Get(n.Explain(t.Context(), "default", "k"))(t).Replicas {
				if r.Hint != nil {
					age = max(age, r.Hint.Age)
				}
			}
			return age
		},
	}
	for name, hintAge := range cases {
		t.Run(name, func(t *testing.T) {
			withLab(t, Options{Nodes: 3, Seed: 7}, func(t *testing.T, l *Lab) {
				node := l.Node("n1").Process()
				l.Net.Split([]string{"n1"}, []string{"n2", "n3"})
				time.Sleep(settleTime)
				must.Get(node.Bucket("default").Put(t.Context(), "k", []byte("v"), henge.WriteOptions{W: 1}))(t)

				const idle = 20 * time.Second
				time.Sleep(idle)
				if age := hintAge(t, node); age < idle-time.Second {
					t.Errorf("the hint is reported as %v old, want %v", age, idle)
				}
			})
		})
	}
}

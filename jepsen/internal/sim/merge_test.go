package sim

import (
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// Each restart of a coordinator adds an entry to a counter. Once the replicas agree, the entries of past incarnations
// are compacted into one, and a context from before the compaction can still delete the key.
func TestMerge_CounterCompactedAfterRestarts(t *testing.T) {
	must.SkipUnlessLong(t)
	withLab(t, Options{Nodes: 3, Seed: 11, GC: FastGC()}, func(t *testing.T, l *Lab) {
		ctx := t.Context()
		carts := func(i int) *henge.Bucket { return l.Nodes()[i%3].Process().Bucket("carts") }
		must.Get(l.Nodes()[0].Process().CreateBucket(ctx, "carts", henge.BucketChange{Policy: new("merge")}))(t)
		const starts = 8
		for i := range starts {
			must.Get(carts(i).Merge(ctx, "k", henge.Inc("n", 1)))(t)
			for _, n := range l.Nodes() { // one of them is the key's coordinator
				n.Kill()
				must.Do(t, errors.Join(n.Start(ctx), n.AwaitReady(ctx)))
			}
		}
		entries := func() int {
			e := must.Get(l.Nodes()[0].Process().Explain(ctx, "carts", "k"))(t)
			return len(e.Replicas[0].Siblings)
		}
		before, err := carts(0).Get(ctx, "k", henge.ReadOptions{})
		if err != nil || entries() != starts {
			t.Fatalf("%d entries, %v", entries(), err)
		}
		sleep(ctx, 5*time.Minute)
		for i := range 3 {
			value, err := carts(i).Get(ctx, "k", henge.ReadOptions{R: 1})
			if data, _ := value.Bytes(); string(data) != `{"n":8}` || err != nil || entries() != 1 {
				t.Errorf("got %s in %d entries, %v; want 8 in one entry", data, entries(), err)
			}
		}
		must.Get(carts(1).Delete(ctx, "k", henge.WriteOptions{Context: before.Context}))(t)
		if value, err := carts(2).Get(ctx, "k", henge.ReadOptions{}); !errors.Is(err, henge.ErrNotFound) {
			t.Errorf("get after delete: %+v, %v; want ErrNotFound", value, err)
		}
	})
}

package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/ring"
)

// orderedPolicies lists the conflict policies under test. Each has a bucket of the same name.
var orderedPolicies = []string{ring.PolicySiblings, ring.PolicyLWW, ring.PolicyMerge}

// sequentialWriter is a client that writes one key repeatedly, each time through a random node.
type sequentialWriter struct {
	lab         *Lab
	rand        *rand.Rand
	bucket, key string
	client      int
	puts        int
	unreachable *Node // a node that the client cannot reach, or nil
}

// encodeValue returns the value for the put with the given name. In a merge bucket, it is a JSON object with a field of
// that name.
func (w *sequentialWriter) encodeValue(name string) []byte {
	if w.bucket == ring.PolicyMerge {
		return fmt.Appendf(nil, `{%q:1}`, name)
	}
	return []byte(name)
}

// decodeNames returns the names of the puts that are visible in v.
func (w *sequentialWriter) decodeNames(t *testing.T, v henge.Value) (names []string) {
	t.Helper()
	for _, s := range v.Siblings {
		if w.bucket != ring.PolicyMerge {
			names = append(names, string(s.Data))
			continue
		}
		var fields map[string]any
		must.Do(t, json.Unmarshal(s.Data, &fields))
		names = slices.AppendSeq(names, maps.Keys(fields))
	}
	return names
}

// put writes the next value, retrying on random nodes until a live process acknowledges it.
func (w *sequentialWriter) put(ctx context.Context, t *testing.T) {
	t.Helper()
	w.puts++
	op := history.Op{Process: w.client, Type: history.Invoke, F: history.Put, Bucket: w.bucket, Key: w.key, Value: fmt.Sprintf("%s-%d", w.key, w.puts), Blind: true, T: w.lab.Now()}
	op = w.lab.History.Add(op)
	for range 100 {
		n := w.lab.nodes[w.rand.IntN(w.lab.opts.Nodes)]
		p := n.Process()
		if n == w.unreachable || p == nil {
			continue
		}
		putCtx, cancel := context.WithTimeout(ctx, time.Second)
		_, err := p.Bucket(w.bucket).Put(putCtx, w.key, w.encodeValue(op.Value), henge.WriteOptions{OpID: op.Value})
		cancel()
		sleep(ctx, time.Duration(w.rand.Int64N(int64(time.Millisecond))))
		if err == nil && n.Alive(p) {
			op.Type, op.T = history.OK, w.lab.Now()
			w.lab.History.Add(op)
			return
		}
	}
	t.Fatalf("%s/%s: no node accepted put %d", w.bucket, w.key, w.puts)
}

// readFinal records the final read of the key in the history.
func (w *sequentialWriter) readFinal(ctx context.Context, t *testing.T) {
	t.Helper()
	op := w.lab.History.Add(history.Op{Process: w.client, Type: history.Invoke, F: history.Get, Bucket: w.bucket, Key: w.key, Session: history.Final, T: w.lab.Now()})
	v := must.Get(w.lab.nodes[0].Process().Bucket(w.bucket).Get(ctx, w.key, henge.ReadOptions{R: henge.All, Timeout: 10 * time.Second}))(t)
	op.Type, op.T, op.Values = history.OK, w.lab.Now(), w.decodeNames(t, v)
	w.lab.History.Add(op)
}

// findCoordinator returns the first node in the key's preference list.
func (w *sequentialWriter) findCoordinator(ctx context.Context, t *testing.T) *Node {
	t.Helper()
	e := must.Get(w.lab.nodes[0].Process().Explain(ctx, w.bucket, w.key))(t)
	return w.lab.Node(e.Preference[0].Name)
}

// coordinatorFaults are the faults to inject on a key's coordinator. Each returns a function that ends the fault.
var coordinatorFaults = map[string]func(w *sequentialWriter, coordinator *Node) (end func(context.Context) error){
	"none": func(*sequentialWriter, *Node) func(context.Context) error {
		return func(context.Context) error { return nil }
	},
	"killed": func(w *sequentialWriter, coordinator *Node) func(context.Context) error {
		w.unreachable = coordinator
		coordinator.Kill()
		return coordinator.Start
	},
	"silent": func(w *sequentialWriter, coordinator *Node) func(context.Context) error {
		for _, n := range w.lab.Names() {
			w.lab.Net.Cut(coordinator.name, n)
			w.lab.Net.Cut(n, coordinator.name)
		}
		w.unreachable = coordinator
		return func(context.Context) error { w.lab.Net.Heal(); return nil }
	},
	"one link cut": func(w *sequentialWriter, coordinator *Node) func(context.Context) error {
		other := w.lab.nodes[w.rand.IntN(w.lab.opts.Nodes)].name
		w.lab.Net.Cut(coordinator.name, other)
		w.lab.Net.Cut(other, coordinator.name)
		return func(context.Context) error { w.lab.Net.Heal(); return nil }
	},
}

// runSequentialWrites writes each key several times before, during and after a fault of its coordinator, and returns
// the history.
func runSequentialWrites(t *testing.T, seed uint64, nodes, keys int, faults []string) (h history.History) {
	t.Helper()
	withLab(t, Options{Nodes: nodes, Seed: seed, Skew: 100 * time.Millisecond}, func(t *testing.T, l *Lab) {
		ctx, r := t.Context(), rand.New(rand.NewPCG(seed, hashString("ordered")))
		sleep(ctx, workloadStart-l.Now())
		for _, policy := range orderedPolicies {
			must.Get(l.nodes[0].Process().CreateBucket(ctx, policy, henge.BucketChange{Policy: &policy}))(t)
		}
		sleep(ctx, time.Second)
		var all []*sequentialWriter
		for i := range keys {
			w := &sequentialWriter{lab: l, rand: r, client: i, bucket: orderedPolicies[i%len(orderedPolicies)], key: fmt.Sprint("key", i)}
			all = append(all, w)
			fault := faults[r.IntN(len(faults))]
			before, during, after := 1+r.IntN(4), r.IntN(5), 1+r.IntN(4)
			for range before {
				w.put(ctx, t)
			}
			end := coordinatorFaults[fault](w, w.findCoordinator(ctx, t))
			if r.IntN(2) == 0 { // sometimes wait for the other nodes to notice the fault
				sleep(ctx, time.Duration(r.Int64N(int64(3*time.Second))))
			}
			for range during {
				w.put(ctx, t)
			}
			sleep(ctx, time.Duration(r.Int64N(int64(400*time.Millisecond))))
			must.Do(t, end(ctx))
			w.unreachable = nil
			if fault != "none" && r.IntN(2) == 0 { // sometimes wait for the coordinator to recover
				sleep(ctx, time.Duration(r.Int64N(int64(4*time.Second))))
			}
			for range after {
				w.put(ctx, t)
			}
		}
		must.Do(t, l.Recover(ctx))
		l.Drain(ctx)
		for _, w := range all {
			w.readFinal(ctx, t)
		}
		h = l.History.History()
	})
	return h
}

func isLWW(bucket string) bool { return bucket == ring.PolicyLWW }

// Without faults, only a client's last put survives, under every conflict policy, through any nodes, and with 100 ms of
// clock skew.
func TestSequentialPuts_OnlyLastSurvives(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()
	seeds.Over(t, 2*time.Second, 2, func(t *testing.T, seed uint64) {
		if r := checker.Ordered(runSequentialWrites(t, seed, 3+2*int(seed%2), 30, []string{"none"}), isLWW, false); r.Valid != checker.Valid {
			t.Errorf("seed %d: %v", seed, r)
		}
	})
}

// The last put is not lost if the key's coordinator crashes, is partitioned or recovers between two puts. In rare cases
// an earlier put survives as a sibling, or wins in a last-write-wins bucket.
func TestSequentialPuts_CoordinatorFailover(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()
	stats := map[string]int{}
	seeds.Over(t, 2*time.Second, 2, func(t *testing.T, seed uint64) {
		r := checker.Ordered(runSequentialWrites(t, seed, 3+2*int(seed%2), 30, slices.Sorted(maps.Keys(coordinatorFaults))), isLWW, true)
		if r.Valid != checker.Valid {
			t.Errorf("seed %d: %v", seed, r)
		}
		for name, n := range r.Stats {
			stats[name] += n
		}
		if len(r.Stats) > 1 {
			t.Logf("seed %d: %v", seed, r.Stats)
		}
	})
	if stats["beside"]+stats["overtaken"] > stats["keys"]/20 {
		t.Errorf("an earlier put survived on more than 5%% of the keys: %v", stats)
	}
	t.Log(stats)
}

// Many clients race to create the same keys, so some read nothing and then write after another client has. Each such
// value survives until a write that has seen it supersedes it.
func TestPut_ConcurrentCreatesSurvive(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()
	all := requireEvents("a write that had found nothing left siblings")
	all.overSeeds(t, 3*time.Second, 2, func(t *testing.T, seed uint64) {
		out := checkScenario(t, Scenario{
			Options: Options{Nodes: 3, Seed: seed}, Length: time.Second,
			Workload: Workload{Clients: 60, Keys: 200, Careful: true, Pause: 20 * time.Millisecond},
		})
		all.Add(out.Events)
	})
}

package lab

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/checker"
	"github.com/hengedb/henge/jepsen/history"
	"github.com/hengedb/henge/jepsen/seeds"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// raceNemesis is a fault under which clients race. run injects it, and returns when ctx is done.
type raceNemesis struct {
	name   string
	minWon float64 // the fraction of races that must have a winner
	run    func(ctx context.Context, l *Lab, r *rand.Rand)
}

var raceNemeses = []raceNemesis{
	{"no fault", 1, func(ctx context.Context, _ *Lab, _ *rand.Rand) { <-ctx.Done() }},
	{"slow disk", 0.95, func(ctx context.Context, l *Lab, r *rand.Rand) {
		n := l.nodes[r.IntN(len(l.nodes))]
		n.SlowDisk(randomDuration(r, 50, 300))
		<-ctx.Done()
		n.SlowDisk(0)
	}},
	{"stalled disk", 0.95, func(ctx context.Context, l *Lab, r *rand.Rand) {
		n := l.nodes[r.IntN(len(l.nodes))]
		n.SlowDisk(randomDuration(r, 1500, 8000))
		<-ctx.Done()
		n.SlowDisk(0)
	}},
	{"cut link", 0.95, func(ctx context.Context, l *Lab, r *rand.Rand) {
		pair := r.Perm(len(l.nodes))
		l.Net.Cut(l.nodes[pair[0]].name, l.nodes[pair[1]].name)
		if r.IntN(3) > 0 {
			l.Net.Cut(l.nodes[pair[1]].name, l.nodes[pair[0]].name)
		}
		<-ctx.Done()
	}},
	{"CPU starvation", 0.95, func(ctx context.Context, l *Lab, r *rand.Rand) {
		var wg sync.WaitGroup
		for _, n := range l.nodes[:1+r.IntN(len(l.nodes))] { // each of these nodes is stalled for half of the time
			r := rand.New(rand.NewPCG(r.Uint64(), 0))
			wg.Go(func() {
				for sleep(ctx, randomDuration(r, 1, 250)) {
					d := randomDuration(r, 1, 250)
					n.Stall(d)
					time.Sleep(d)
				}
			})
		}
		wg.Wait()
	}},
	{"distance", 0.95, func(ctx context.Context, l *Lab, r *rand.Rand) {
		for i, a := range l.nodes {
			for _, b := range l.nodes[:i] {
				oneWay := min(randomDuration(r, 40, 130), 110*time.Millisecond) // round trips of 80 to 220 ms
				l.Net.Slow(a.name, b.name, oneWay, 0)
				l.Net.Slow(b.name, a.name, oneWay, 0)
			}
		}
		<-ctx.Done()
	}},
	// The other nemeses rarely give a key two coordinators, so this one exercises the votes.
	{"flapping links", 0.5, func(ctx context.Context, l *Lab, r *rand.Rand) {
		for ctx.Err() == nil {
			l.nodes[r.IntN(len(l.nodes))].Stall(randomDuration(r, 0, 1000))
			for _, a := range l.nodes {
				for _, b := range l.nodes {
					l.Net.Slow(a.name, b.name, randomDuration(r, 0, 15), 0)
					if l.Net.Mend(a.name, b.name); a != b && r.IntN(6) == 0 {
						l.Net.Reset(a.name, b.name)
						l.Net.Cut(a.name, b.name)
					}
				}
			}
			sleep(ctx, randomDuration(r, 100, 900))
		}
	}},
}

func randomDuration(r *rand.Rand, fromMillis, toMillis int) time.Duration {
	return time.Duration(fromMillis)*time.Millisecond + time.Duration(r.Int64N(int64(toMillis-fromMillis)*int64(time.Millisecond)))
}

// raceWorkload runs conditional writes that race through different nodes, and records them.
type raceWorkload struct {
	t       *testing.T
	lab     *Lab
	name    string
	history history.Recorder
	clients atomic.Int64 // numbers the operations; each has its own process in the history

	mu      sync.Mutex
	keys    [][2]string // bucket and key
	counter tally
}

// tally is what the clients know about a counter.
type tally struct {
	bucket  string
	acked   map[int]bool // the values that successful updates wrote
	unknown int
}

const racersPerVersion = 3

func (w *raceWorkload) invoke(op history.Op) history.Op {
	op.Process, op.Type, op.T = int(w.clients.Add(1)), history.Invoke, w.lab.Now()
	return w.history.Add(op)
}

// race sends conditional writes for one version through different nodes. Most start within 20 ms, and some long after
// the others. A write with an unknown outcome is retried through the next node, which must not turn a loser into a
// second winner.
func (w *raceWorkload) race(r *rand.Rand, template history.Op, o henge.WriteOptions) {
	var wg sync.WaitGroup
	ctx := w.t.Context()
	for i, at := range r.Perm(len(w.lab.nodes))[:racersPerVersion] {
		op, o, delay := template, o, randomDuration(r, 0, []int{1, 20, 20, 20, 500}[r.IntN(5)])
		op.F, op.Value = history.Put, fmt.Sprintf("%s-%s-%d", op.Key, op.Condition, i)
		if o.OpID = op.Value; o.IfMatch != "" && r.IntN(5) == 0 {
			op.F = history.Delete
		}
		wg.Go(func() {
			time.Sleep(delay)
			op = w.invoke(op)
			op.Type = history.Fail
			for attempt := range 2 {
				var err error
				if b := w.lab.nodes[(at+attempt)%len(w.lab.nodes)].Process().Bucket(op.Bucket); op.F == history.Delete {
					_, err = b.Delete(ctx, op.Key, o)
				} else {
					_, err = b.Put(ctx, op.Key, []byte(op.Value), o)
				}
				if errors.Is(err, request.ErrPrecondition) && request.OutcomeOf(err) != request.None {
					w.t.Errorf("%s: a failed precondition has the outcome unknown: %v", w.name, err)
				}
				if err == nil {
					op.Type = history.OK
				}
				if request.OutcomeOf(err) != request.Unknown {
					break
				}
				op.Type, op.Err = history.Info, err.Error()
			}
			op.T = w.lab.Now()
			w.history.Add(op)
		})
	}
	wg.Wait()
}

// raceForKeys races to create one new key after another, and then to replace or delete its value.
func (w *raceWorkload) raceForKeys(ctx context.Context, r *rand.Rand, bucket string) {
	for sleep(ctx, randomDuration(r, 0, 600)) {
		op := history.Op{Bucket: bucket, Key: fmt.Sprintf("%x", r.Uint64()), Condition: history.Absent}
		w.mu.Lock()
		w.keys = append(w.keys, [2]string{bucket, op.Key})
		w.mu.Unlock()
		w.race(r, op, henge.WriteOptions{IfNoneMatch: "*"})
		v, err := w.lab.nodes[r.IntN(len(w.lab.nodes))].Process().Bucket(bucket).Get(w.t.Context(), op.Key, henge.ReadOptions{})
		if err == nil {
			op.Condition, op.Saw, op.Tagged = v.ETag, siblingValues(v), true
			w.race(r, op, henge.WriteOptions{IfMatch: v.ETag})
		}
	}
}

func siblingValues(v henge.Value) (values []string) {
	for _, s := range v.Siblings {
		values = append(values, string(s.Data))
	}
	return values
}

// highestCount merges the siblings of a counter.
func (w *raceWorkload) highestCount(siblings []henge.Sibling) (highest int) {
	for _, s := range siblings {
		highest = max(highest, must.Get(strconv.Atoi(string(s.Data)))(w.t))
	}
	return highest
}

// count increments the counter with Update through one node. No two updates may succeed with the same result.
func (w *raceWorkload) count(ctx context.Context, r *rand.Rand, n *Node) {
	bucket := w.counter.bucket
	for sleep(ctx, randomDuration(r, 0, 800)) {
		var next int
		_, err := n.Process().Bucket(bucket).Update(w.t.Context(), w.name, func(siblings []henge.Sibling) ([]byte, error) {
			next = w.highestCount(siblings) + 1
			return []byte(strconv.Itoa(next)), nil
		})
		w.mu.Lock()
		switch c := &w.counter; {
		case err == nil && c.acked[next]:
			w.t.Errorf("%s: double-grant: invalid: two updates in %s wrote %d", w.name, bucket, next)
		case err == nil:
			c.acked[next] = true
		case request.OutcomeOf(err) == request.Unknown:
			c.unknown++
		}
		w.mu.Unlock()
	}
}

// check reads all keys from all replicas, and returns the number of races and of those with a winner.
func (w *raceWorkload) check() (races, won int) {
	read := func(bucket, key string) henge.Value {
		v, err := w.lab.nodes[0].Process().Bucket(bucket).Get(w.t.Context(), key, henge.ReadOptions{R: henge.All, Timeout: 10 * time.Second})
		if err != nil && !errors.Is(err, request.ErrNotFound) {
			w.t.Fatalf("%s: final read: %v", w.name, err)
		}
		return v
	}
	for _, k := range w.keys {
		op := w.invoke(history.Op{F: history.Get, Bucket: k[0], Key: k[1], Session: history.Final})
		op.Values = siblingValues(read(k[0], k[1]))
		op.Type, op.T = history.OK, w.lab.Now()
		w.history.Add(op)
	}
	c := &w.counter
	if got := w.highestCount(read(c.bucket, w.name).Siblings); got < len(c.acked) || got > len(c.acked)+c.unknown {
		w.t.Errorf("%s: the counter in %s is %d after %d acknowledged and %d indeterminate updates", w.name, c.bucket, got, len(c.acked), c.unknown)
	}
	h := w.history.History()
	grants := checker.DoubleGrant(h)
	for _, result := range []checker.Result{grants, checker.Lost(h)} { // Lost finds a loser that has displaced the winner
		if result.Valid == checker.Invalid {
			w.t.Errorf("%s: %v", w.name, result)
		}
	}
	return grants.Stats["races"], grants.Stats["won"]
}

// runRaces runs the workload under each nemesis in turn, and reports the races and winners of each to add. It
// returns the number of write conflicts.
func runRaces(t *testing.T, seed uint64, nodes int, strict bool, add func(nemesis string, races, won int)) (conflicts int) {
	t.Helper()
	const faultDuration = 3 * time.Second
	withLab(t, Options{Nodes: nodes, Seed: seed, Skew: 100 * time.Millisecond, Detect: time.Second}, func(t *testing.T, l *Lab) {
		r := rand.New(rand.NewPCG(seed, hashString("races")))
		fork := func() *rand.Rand { return rand.New(rand.NewPCG(r.Uint64(), 0)) }
		for l.nodes[0].Process().Status(t.Context()).Level < ring.Level {
			time.Sleep(time.Second)
		}
		policies := []string{ring.PolicySiblings, ring.PolicyLWW}
		for _, policy := range policies {
			must.Get(l.nodes[0].Process().CreateBucket(t.Context(), policy, henge.BucketChange{Policy: &policy, Strict: &strict}))(t)
		}
		time.Sleep(time.Second)
		for _, nemesis := range raceNemeses {
			w := &raceWorkload{t: t, lab: l, name: nemesis.name, counter: tally{bucket: policies[r.IntN(2)], acked: make(map[int]bool)}}
			ctx, cancel := context.WithTimeout(t.Context(), faultDuration)
			var wg sync.WaitGroup
			for _, bucket := range policies {
				r := fork()
				wg.Go(func() { w.raceForKeys(ctx, r, bucket) })
			}
			for _, n := range l.nodes[:racersPerVersion] {
				r := fork()
				wg.Go(func() { w.count(ctx, r, n) })
			}
			nemesis.run(ctx, l, fork())
			wg.Wait()
			cancel()
			l.Net.Heal()
			time.Sleep(faultDuration + 2*time.Second) // TCP may take as long as the outage to resume
			races, won := w.check()
			add(nemesis.name, races, won)
		}
		for _, n := range l.nodes {
			conflicts += int(l.gatherMetrics(n)["henge_write_conflicts_total"])
		}
	})
	return conflicts
}

// Of the conditional writes on one version, at most one succeeds, and its value is never lost. Most races have a
// winner, and without faults all do.
func TestConditionalWrites_NoDoubleGrant(t *testing.T) {
	t.Parallel()
	type outcome struct{ races, won int }
	totals, conflicts := map[string]outcome{}, 0
	clusters := map[int]string{3: "3 nodes", 5: "5 nodes, strict"}
	seeds.Over(t, 2*time.Second, 2, func(t *testing.T, seed uint64) {
		for _, nodes := range []int{3, 5} {
			conflicts += runRaces(t, seed, nodes, nodes == 5, func(nemesis string, races, won int) {
				total := totals[clusters[nodes]+nemesis]
				totals[clusters[nodes]+nemesis] = outcome{total.races + races, total.won + won}
			})
		}
	})
	t.Logf("%d write conflicts", conflicts)
	for _, nodes := range []int{3, 5} {
		for _, nemesis := range raceNemeses {
			total := totals[clusters[nodes]+nemesis.name]
			t.Logf("%s, %s: %d of %d races have a winner", clusters[nodes], nemesis.name, total.won, total.races)
			if total.races == 0 || total.won < int(nemesis.minWon*float64(total.races)) {
				t.Errorf("%s, %s: too few winners; want %.0f%%", clusters[nodes], nemesis.name, 100*nemesis.minWon)
			}
		}
	}
}

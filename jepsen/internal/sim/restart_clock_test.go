package sim

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// A keyWriter writes one key through a node that is not its coordinator.
type keyWriter struct {
	ctx    context.Context
	bucket *henge.Bucket
	key    string
}

func (w keyWriter) merge(edits ...henge.Edit) error {
	_, err := w.bucket.Merge(w.ctx, w.key, edits...)
	return err
}

func (w keyWriter) put(value string) error {
	_, err := w.bucket.Put(w.ctx, w.key, []byte(value), henge.WriteOptions{})
	return err
}

func (w keyWriter) delete() error {
	_, err := w.bucket.Delete(w.ctx, w.key, henge.WriteOptions{})
	return err
}

func (w keyWriter) setField(value string) error { return w.merge(henge.Set("f", value)) }

func (w keyWriter) addLine(name string) error { return w.merge(henge.Set("lines/"+name, 1)) }

func (w keyWriter) addDatedLine(name string) error {
	return w.merge(henge.Set("lines/"+name, 1), henge.Set("updated", name))
}

func (w keyWriter) checkOut() error {
	return w.merge(henge.Drop("lines"), henge.Set("updated", "paid"))
}

// readAll returns the values that the replicas have together.
func (w keyWriter) readAll(t *testing.T) (values []string) {
	v, err := w.bucket.Get(w.ctx, w.key, henge.ReadOptions{R: henge.All})
	if err != nil && !errors.Is(err, henge.ErrNotFound) {
		t.Fatal(err)
	}
	for _, sibling := range v.Siblings {
		values = append(values, string(sibling.Data))
	}
	return values
}

// failoverSchedules write a key, write it again while its coordinator cannot send, and end with a write that must stay.
var failoverSchedules = []struct {
	name, policy string
	write        func(w keyWriter, value string) error
	last         func(w keyWriter) error
	want         []string
}{
	{"drop", ring.PolicyMerge, keyWriter.setField, func(w keyWriter) error { return w.merge(henge.Drop("f")) }, nil},
	{"delete document", ring.PolicyMerge, keyWriter.setField, keyWriter.delete, nil},
	{"set", ring.PolicyMerge, keyWriter.setField, func(w keyWriter) error { return w.setField("last") }, []string{`{"f":"last"}`}},
	{"cart", ring.PolicyMerge, keyWriter.addLine, keyWriter.checkOut, []string{`{"updated":"paid"}`}},
	{"cart with a shared field", ring.PolicyMerge, keyWriter.addDatedLine, keyWriter.checkOut, []string{`{"updated":"paid"}`}},
	{"put", ring.PolicySiblings, keyWriter.put, func(w keyWriter) error { return w.put("last") }, []string{"last"}},
	{"delete", ring.PolicySiblings, keyWriter.put, keyWriter.delete, nil},
	{"lww", ring.PolicyLWW, keyWriter.put, func(w keyWriter) error { return w.put("last") }, []string{"last"}},
}

// keyCoordinatedBy returns a key with the given prefix whose first coordinator is n.
func keyCoordinatedBy(t *testing.T, n *Node, bucket, prefix string) string {
	for i := 0; ; i++ {
		key := fmt.Sprint(prefix, "-", i)
		if e := must.Get(n.Process().Explain(t.Context(), bucket, key))(t); e.Preference[0].Name == n.name {
			return key
		}
	}
}

// stopAfterWrite ends the process of n while the upper bound of its clock is two seconds ahead.
func stopAfterWrite(t *testing.T, n *Node, how string) {
	time.Sleep(3 * time.Second)
	must.Get(n.Process().Bucket("other").Put(t.Context(), "k", nil, henge.WriteOptions{W: henge.All}))(t)
	if how == "shutdown" {
		must.Do(t, n.Process().Close())
	}
	n.Kill()
}

// A coordinator that has just restarted stores writes that then fail over, because it cannot send. Its duplicates must not
// undo the key's last write, which they would if its timestamps were in the future.
func TestRestart_FailoverUndoesNoLaterWrite(t *testing.T) {
	for _, how := range []string{"shutdown", "crash"} {
		t.Run(how, func(t *testing.T) {
			withLab(t, Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *Lab) {
				for _, policy := range orderedPolicies {
					must.Get(l.Node("n2").Process().CreateBucket(t.Context(), policy, henge.BucketChange{Policy: &policy}))(t)
				}
				time.Sleep(time.Second)

				for _, values := range [][]string{{"two"}, {"two", "three"}} {
					failOverAfterRestart(t, l, how, values)
				}
			})
		})
	}
}

// failOverAfterRestart runs all failoverSchedules at once. Each of the values has a concurrent writer of its own.
func failOverAfterRestart(t *testing.T, l *Lab, how string, values []string) {
	ctx, coordinator := t.Context(), l.Node("n1")
	var writers []keyWriter
	for _, s := range failoverSchedules {
		key := keyCoordinatedBy(t, coordinator, s.policy, fmt.Sprint(s.name, len(values)))
		writers = append(writers, keyWriter{ctx, l.Node("n2").Process().Bucket(s.policy), key})
	}

	stopAfterWrite(t, coordinator, how)
	must.Do(t, errors.Join(coordinator.Start(ctx), coordinator.AwaitReady(ctx)))
	time.Sleep(500 * time.Millisecond) // until its peers have reconnected

	// With a lease, the coordinator stores a write to a document without reading it from its peers.
	for i, s := range failoverSchedules {
		must.Do(t, s.write(writers[i], "old"))
	}
	for range 5 {
		for i, s := range failoverSchedules {
			must.Get(coordinator.Process().Bucket(s.policy).Get(ctx, writers[i].key, henge.ReadOptions{}))(t)
		}
	}
	l.Net.Cut("n1", "n2")
	l.Net.Cut("n1", "n3")

	var schedules sync.WaitGroup
	for i, s := range failoverSchedules {
		schedules.Go(func() {
			results := make(chan error)
			for _, value := range values {
				go func() { results <- s.write(writers[i], value) }()
			}

			var err error
			for range values {
				err = errors.Join(err, <-results)
			}
			if err := errors.Join(err, s.last(writers[i])); err != nil {
				t.Errorf("%s: %v", s.name, err)
			}
		})
	}
	schedules.Wait()

	l.Net.Heal()
	time.Sleep(10 * time.Second)
	for i, s := range failoverSchedules {
		if got := writers[i].readAll(t); !slices.Equal(got, s.want) {
			t.Errorf("%s, with %d writers: the key has the values %q, want %q", s.name, len(values), got, s.want)
		}
	}
}

// Only a node that has crashed and has peers waits for its clock, and it leaves most of a short deadline to its caller.
func TestRestart_WaitsForClockOnlyAfterCrash(t *testing.T) {
	for name, tc := range map[string]struct {
		nodes       int
		how         string
		timeout     time.Duration
		cancelAfter time.Duration
		want        time.Duration
	}{
		"shutdown":       {3, "shutdown", time.Minute, time.Minute, 0},
		"crash":          {3, "crash", time.Minute, time.Minute, 2 * time.Second},
		"short deadline": {3, "crash", time.Second, time.Minute, 250 * time.Millisecond},
		"cancellation":   {3, "crash", time.Minute, 500 * time.Millisecond, 500 * time.Millisecond},
		"no peers":       {1, "crash", time.Minute, time.Minute, 0},
	} {
		t.Run(name, func(t *testing.T) {
			withLab(t, Options{Nodes: tc.nodes, Replicas: tc.nodes, Seed: 1}, func(t *testing.T, l *Lab) {
				n := l.Node("n1")
				stopAfterWrite(t, n, tc.how)

				ctx, cancel := context.WithTimeout(t.Context(), tc.timeout)
				defer cancel()
				defer time.AfterFunc(tc.cancelAfter, cancel).Stop()
				began := time.Now()
				must.Do(t, n.Start(ctx))

				if took := time.Since(began).Round(250 * time.Millisecond); took != tc.want {
					t.Errorf("the start took %v of virtual time, want %v", took, tc.want)
				}
				must.Do(t, n.AwaitReady(t.Context()))
			})
		})
	}
}

// A clock fault that ends while a node is starting does not last in the new process.
func TestRestart_ClockFaultEndsDuringStart(t *testing.T) {
	withLab(t, Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *Lab) {
		n := l.Node("n1")
		n.setClock(2 * time.Second)
		stopAfterWrite(t, n, "crash")

		ending := time.AfterFunc(500*time.Millisecond, func() { n.setClock(0) })
		must.Do(t, n.Start(t.Context()))
		if ending.Stop() {
			t.Fatal("the node started before the fault had ended")
		}

		if offset := n.currentProcess().clock.Now().UnixMilli() - time.Now().UnixMilli(); offset != 0 {
			t.Errorf("the clock is still %d ms ahead", offset)
		}
	})
}

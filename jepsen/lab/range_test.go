package lab

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/seeds"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// keyLifetime records when the one put and the one delete of a key happened. A zero time means not yet.
type keyLifetime struct {
	putAcked, deleteSent, deleteAcked time.Duration
}

// rangeWorkload writes and deletes keys with strict quorums, and checks concurrent range scans against their lifetimes.
type rangeWorkload struct {
	t   *testing.T
	lab *Lab

	mu                       sync.Mutex
	keys                     map[string]*keyLifetime
	scans, required, retries int
}

func drawRangeKey(r *rand.Rand, length int) string {
	return fmt.Sprintf("%08x", r.Uint32())[:length]
}

// onAnyMember runs a request on a random member, and reports whether it succeeded before that process crashed.
func (w *rangeWorkload) onAnyMember(r *rand.Rand, do func(*henge.Bucket) error) bool {
	members := w.lab.Members()
	n := members[r.IntN(len(members))]
	p := n.Process()
	return p != nil && do(p.Bucket("default")) == nil && n.Alive(p)
}

func (w *rangeWorkload) record(at *time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	*at = w.lab.Now()
}

// write puts new keys, and deletes every fourth again. Keys have three digits, like the bounds of the scans.
func (w *rangeWorkload) write(ctx context.Context, r *rand.Rand) {
	o := henge.WriteOptions{Strict: request.On}
	for _, i := range r.Perm(1 << 12) {
		if !sleep(ctx, randomDuration(r, 0, 300)) {
			return
		}
		key, life := fmt.Sprintf("%03x", i), &keyLifetime{}
		w.mu.Lock()
		w.keys[key] = life
		w.mu.Unlock()
		if !w.onAnyMember(r, func(b *henge.Bucket) error { _, err := b.Put(ctx, key, nil, o); return err }) {
			continue
		}
		if w.record(&life.putAcked); r.IntN(4) > 0 {
			continue
		}
		w.record(&life.deleteSent)
		if w.onAnyMember(r, func(b *henge.Bucket) error { _, err := b.Delete(ctx, key, o); return err }) {
			w.record(&life.deleteAcked)
		}
	}
}

// scan lists a random range. It reads each page through another member, and resumes from the cursor after an error.
func (w *rangeWorkload) scan(ctx context.Context, r *rand.Rand) {
	o := henge.ScanOptions{
		Prefix: drawRangeKey(r, r.IntN(5)/4), From: drawRangeKey(r, 3*r.IntN(2)), Before: drawRangeKey(r, 3*r.IntN(2)),
		Reverse: r.IntN(2) == 0, Sorted: true, R: henge.Quorum,
	}
	began, retries := w.lab.Now(), 0
	var listed []string
	for done := false; !done; {
		var page henge.ScanPage
		var keys []string
		o.Limit, o.Page = 1+r.IntN(60), &page
		if w.onAnyMember(r, func(b *henge.Bucket) error {
			for entry, err := range b.Scan(ctx, o) {
				if err != nil {
					return err
				}
				keys = append(keys, entry.Key)
			}
			return nil
		}) {
			listed, o.Cursor, done = append(listed, keys...), page.Cursor, !page.More
		} else if retries++; !sleep(ctx, randomDuration(r, 0, 200)) {
			return
		}
		if len(listed) > 1<<12 {
			break // some keys were repeated, which check reports
		}
	}
	w.check(o, began, retries, listed)
}

func (w *rangeWorkload) check(o henge.ScanOptions, began time.Duration, retries int, listed []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.scans, w.retries = w.scans+1, w.retries+retries
	invalid := func(key, why string) {
		w.t.Errorf("range: invalid: key %s %s; scan at %v of prefix %q in [%q, %q), reverse %v", key, why, began, o.Prefix, o.From, o.Before, o.Reverse)
	}
	inRange := func(key string) bool {
		return strings.HasPrefix(key, o.Prefix) && key >= o.From && (o.Before == "" || key < o.Before)
	}
	isListed := map[string]bool{}
	for i, key := range listed {
		switch life := w.keys[key]; {
		case isListed[key]:
			invalid(key, "is listed twice")
		case i > 0 && (key < listed[i-1]) != o.Reverse:
			invalid(key, "is out of order")
		case life == nil || !inRange(key):
			invalid(key, "is not in the range")
		case life.deleteAcked != 0 && life.deleteAcked < began:
			invalid(key, "was deleted before the scan")
		}
		isListed[key] = true
	}
	for key, life := range w.keys {
		if inRange(key) && life.putAcked != 0 && life.putAcked < began && life.deleteSent == 0 {
			if w.required++; !isListed[key] {
				invalid(key, "is missing")
			}
		}
	}
}

// During faults and layout changes, a range scan lists every key that was acknowledged before it began, none whose
// delete was, and each once and in order.
func TestSimulation_Ranges(t *testing.T) {
	t.Parallel()
	const length = 30 * time.Second
	seeds.Over(t, time.Second, 2, func(t *testing.T, seed uint64) {
		members, spares := nodeNames(1, 5), nodeNames(6, 7)
		withLab(t, Options{Nodes: len(members), Spares: len(spares), Seed: seed}, func(t *testing.T, l *Lab) {
			for l.nodes[0].Process().Status(t.Context()).Level < ring.Level {
				time.Sleep(time.Second)
			}
			w := &rangeWorkload{t: t, lab: l, keys: map[string]*keyLifetime{}}
			ctx, cancel := context.WithTimeout(t.Context(), length)
			defer cancel()
			var wg sync.WaitGroup
			writer, scanner := rand.New(rand.NewPCG(seed, hashString("writer"))), rand.New(rand.NewPCG(seed, hashString("scanner")))
			wg.Go(func() { w.write(ctx, writer) })
			wg.Go(func() {
				for !t.Failed() && sleep(ctx, randomDuration(scanner, 0, 400)) {
					w.scan(ctx, scanner)
				}
			})
			err := l.Apply(t.Context(), DrawChanges(seed, members, spares, length).With(Draw(seed, members, length, AllFaults())))
			wg.Wait()
			must.Do(t, err)
			must.Do(t, l.Recover(t.Context()))
			during := w.scans
			final, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for range 10 {
				w.scan(final, scanner)
			}
			if w.scans != during+10 {
				t.Errorf("seed %d: only %d of 10 scans completed after the faults", seed, w.scans-during)
			}
			t.Logf("seed %d: %d scans during faults, %d pages retried, %d required keys checked", seed, during, w.retries, w.required)
		})
	})
}

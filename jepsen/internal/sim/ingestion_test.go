package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// A layout change just after the start crashes nodes only if the test has asked for that.
func TestCrashIngestions_OnlyIfSet(t *testing.T) {
	periods := []time.Duration{0}
	if must.IsLong(t) {
		periods = append(periods, time.Second)
	}

	for _, period := range periods {
		withLab(t, Options{Nodes: 4, Seed: 1, CrashIngestions: period}, func(t *testing.T, l *Lab) {
			ctx := t.Context()
			bucket := l.Node("n1").Process().Bucket("default")
			for i := range 100 {
				must.Get(bucket.Put(ctx, fmt.Sprint(i), make([]byte, 1<<10), henge.WriteOptions{}))(t)
			}
			processes := func() []*henge.Node {
				return []*henge.Node{l.Node("n1").Process(), l.Node("n2").Process(), l.Node("n3").Process()}
			}
			before := processes()

			if !l.applyWithRetry(ctx, henge.LayoutStep{Verb: ring.VerbRemove, Node: "n4"}) || !l.finishChange(ctx, amendDelay) {
				t.Fatal("n4 has not left")
			}
			if hasCrashed := !slices.Equal(before, processes()); hasCrashed != (period > 0) {
				t.Errorf("with CrashIngestions = %v, a node has crashed: %t", period, hasCrashed)
			}
		})
	}
}

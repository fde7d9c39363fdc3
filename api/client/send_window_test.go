package client

import (
	"encoding/json"
	"math"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
)

// windowStep is a number of round trips with a constant load. The file of traces describes its fields.
type windowStep struct {
	Rounds, Callers, Slots int
	Latency                int `json:"latency_ms"`
	Overload               bool
	Limit                  float64
	InFlight               int `json:"in_flight"`
}

// tracedCall is a call in a trace, which holds slots once its waiter is nil or has been admitted.
type tracedCall struct {
	slots  int
	waiter *windowWaiter
	began  time.Duration
}

// windowReplay drives a window in simulated time.
type windowReplay struct {
	window *sendWindow
	now    time.Duration
	calls  []*tracedCall // oldest first
}

// addCallers starts calls until the step has its number of callers, and notes when each is admitted.
func (r *windowReplay) addCallers(step windowStep) {
	for len(r.calls) < step.Callers {
		waiter := r.window.acquire(windowWaiter{slots: step.Slots})
		r.calls = append(r.calls, &tracedCall{slots: step.Slots, waiter: waiter, began: r.now})
	}
	for _, c := range r.calls {
		if c.waiter != nil && c.waiter.entry == nil {
			c.waiter = nil
			c.began = r.now
		}
	}
}

func (r *windowReplay) runRound(step windowStep) {
	r.addCallers(step)
	sent := slices.DeleteFunc(slices.Clone(r.calls), func(c *tracedCall) bool { return c.waiter != nil })
	r.now += time.Duration(step.Latency) * time.Millisecond

	for _, c := range sent {
		if step.Overload {
			r.window.halve(c.began, r.now)
		} else {
			r.window.grow(c.slots, c.began, r.now)
		}
		r.window.release(c.slots)
		r.calls = r.calls[1:]
		r.addCallers(step)
	}
}

// The window follows the traces that the Python and JavaScript clients are checked against too.
func TestWindow_Traces(t *testing.T) {
	var file struct {
		Traces []struct {
			Name   string
			Upload bool
			Steps  []windowStep
		}
	}
	must.Do(t, json.Unmarshal(must.Get(os.ReadFile("testdata/send_window.json"))(t), &file))
	if len(file.Traces) == 0 {
		t.Fatal("the file has no traces")
	}

	for _, trace := range file.Traces {
		key := windowKey{class: classWrite}
		if trace.Upload {
			key.class = classUpload
		}
		r := &windowReplay{window: new(windowSet).get(key)}

		for i, step := range trace.Steps {
			for range step.Rounds {
				r.runRound(step)
			}
			if w := r.window; math.Abs(w.limit-step.Limit) > 0.01 || w.inFlight != step.InFlight {
				t.Errorf("%s, step %d: limit %.2f with %d in flight, want %.2f with %d", trace.Name, i, w.limit, w.inFlight, step.Limit, step.InFlight)
			}
		}
	}
}

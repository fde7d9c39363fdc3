package client

import (
	"encoding/json"
	"maps"
	"math"
	"os"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/shed"
	"github.com/hengedb/henge/internal/testutil/must"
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
		waiter := r.window.acquire(windowWaiter{slots: step.Slots, since: r.now, maxWait: shed.Never})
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
		r.window.release(c.slots, r.now)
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

// queueStep is a number of ticks with a constant load. The file of traces describes its fields.
type queueStep struct {
	Ticks, Arrivals, Callers, Completions int
	LongArrivals                          int `json:"long_arrivals"`
	Results                               map[string]int
}

// queueReplay drives the queue of a window in simulated time.
type queueReplay struct {
	window  *sendWindow
	now     time.Duration
	waiters []*windowWaiter
	results map[string]int
}

func (r *queueReplay) runTick(step queueStep, maxWait time.Duration) {
	r.now += time.Second / 32
	r.waiters = slices.DeleteFunc(r.waiters, r.recordResult)

	r.startCalls(max(step.Arrivals, step.Callers-len(r.waiters)), maxWait)
	r.startCalls(step.LongArrivals, time.Minute)
	for range min(step.Completions, r.window.inFlight) {
		r.window.release(1, r.now)
	}
	r.waiters = slices.DeleteFunc(r.waiters, r.recordResult)
}

func (r *queueReplay) startCalls(calls int, maxWait time.Duration) {
	for range calls {
		if waiter := r.window.acquire(windowWaiter{slots: 1, since: r.now, maxWait: maxWait}); waiter != nil {
			r.waiters = append(r.waiters, waiter)
		} else {
			r.results["timely"]++
		}
	}
}

// recordResult reports whether a call has left the queue, and if so counts it.
func (r *queueReplay) recordResult(waiter *windowWaiter) bool {
	switch waited := r.now - waiter.since; {
	case waiter.isShed && waiter.maxWait == time.Minute:
		r.results["shed despite a long timeout"]++
	case waiter.isShed:
		r.window.cancel(waiter, r.now) // its caller may give up at the same time, which must free no slot
		r.results["shed"]++
	case waited >= waiter.maxWait:
		r.window.cancel(waiter, r.now)
		r.results["expired"]++
	case waiter.entry != nil:
		return false
	case waited > time.Second:
		r.results["late"]++
	default:
		r.results["timely"]++
	}
	return true
}

// The window's queue sheds the same calls as those of the Python and JavaScript clients.
func TestWindow_QueueTraces(t *testing.T) {
	var file struct {
		Traces []struct {
			Name    string
			MaxWait int `json:"max_wait_ms"`
			Steps   []queueStep
		} `json:"queue_traces"`
	}
	must.Do(t, json.Unmarshal(must.Get(os.ReadFile("testdata/send_window.json"))(t), &file))
	if len(file.Traces) == 0 {
		t.Fatal("the file has no traces")
	}

	for _, trace := range file.Traces {
		r := &queueReplay{window: new(windowSet).get(windowKey{}), now: time.Second}
		for i, step := range trace.Steps {
			r.results = make(map[string]int)
			for range step.Ticks {
				r.runTick(step, time.Duration(trace.MaxWait)*time.Millisecond)
			}
			if !maps.Equal(r.results, step.Results) {
				t.Errorf("%s, step %d: %v, want %v", trace.Name, i, r.results, step.Results)
			}
		}
	}
}

// Calls avoid a backlog by using another replica, except for the writes of a hot key whose coordinator responds.
func TestWindow_HotKeyStaysAtCoordinator(t *testing.T) {
	for name, tc := range map[string]struct {
		keys         int
		isWrite      bool
		failures     int32
		wantDiverted int
	}{
		"writes of distinct keys": {keys: 10, isWrite: true, wantDiverted: 10},
		"reads of one key":        {keys: 1, wantDiverted: 10},
		"writes of two keys":      {keys: 2, isWrite: true, wantDiverted: 2},
		"a failed coordinator":    {keys: 1, isWrite: true, failures: 1, wantDiverted: 10},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := &Client{ctx: t.Context(), created: time.Now()}
			replicas := []*node{{up: true, nodeHealth: &nodeHealth{}}, {up: true, nodeHealth: &nodeHealth{}}}
			replicas[0].failures.Store(tc.failures)

			diverted := 0
			for i := range 10 {
				op := &operation{bucket: "b", key: strconv.Itoa(i % tc.keys), write: tc.isWrite}
				cl := &call{c: c, op: op, nodePlan: &nodePlan{replicas: replicas}, deadline: time.Now().Add(time.Second)}
				for w := cl.windowAt(0); !w.isBacklogged(c.now()); {
					w.acquire(windowWaiter{slots: 1, maxWait: shed.Never})
				}
				if cl.enterWindow(t.Context()) == nil && cl.replicas[0] == replicas[1] {
					diverted++
				}
			}
			if diverted != tc.wantDiverted {
				t.Errorf("%s: %d calls were diverted, want %d", name, diverted, tc.wantDiverted)
			}
		})
	}
}

// A call's timeout restarts while its queue advances only if nobody has limited its time, and few enough such calls wait.
func TestWindow_OnlyUntimedCallsOutlastTimeout(t *testing.T) {
	for name, tc := range map[string]struct {
		op        *operation
		waiting   int64
		isUntimed bool
	}{
		"untimed":       {op: &operation{key: "k"}, waiting: shed.MaxUntimed - 1, isUntimed: true},
		"too many wait": {op: &operation{key: "k"}, waiting: shed.MaxUntimed},
		"deadline":      {op: &operation{key: "k", hasDeadline: true}},
		"timeout":       {op: &operation{key: "k", timeout: DefaultTimeout}},
		"retry":         {op: &operation{key: "k", isRetry: true}},
		"resent items":  {op: &operation{routingKey: "k", isResend: true}},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := &Client{ctx: t.Context(), created: time.Now()}
			c.windows.untimed.Store(tc.waiting)
			cl := &call{nodePlan: &nodePlan{}, c: c, op: tc.op, deadline: time.Now().Add(DefaultTimeout)}
			w := cl.windowAt(0)
			w.acquire(windowWaiter{slots: initialWindow})
			time.AfterFunc(5*time.Second, func() { w.recordProgress(c.now()) })

			want := 9 * time.Second
			if tc.isUntimed {
				want += 5 * time.Second
			}
			if err := cl.enterWindow(t.Context()); err == nil || c.now() != want || c.windows.untimed.Load() != tc.waiting {
				t.Errorf("%s: %v after %v with %d waiting; want a failure after %v", name, err, c.now(), c.windows.untimed.Load(), want)
			}
		})
	}
}

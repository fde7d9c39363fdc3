package keyqueue

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// step is described in testdata/traces.json.
type step struct {
	Do, Who, For  string
	Millis        int `json:"ms"`
	TimeoutMillis int `json:"timeout_ms"`
	Options       int
	Uncancellable bool
	Alone         bool

	Leads, Follows, Fails, Stops string
}

type replay struct {
	set    Set
	places map[string]*Place
	groups map[string]*Group
	writes map[string]context.Context // by leader, until they are canceled
}

// The queue follows the traces, and is deleted once its callers have left.
func TestQueue_Traces(t *testing.T) {
	var file struct {
		Traces []struct {
			Name  string
			Steps []step
		}
	}
	must.Do(t, json.Unmarshal(must.Get(os.ReadFile("testdata/traces.json"))(t), &file))
	if len(file.Traces) == 0 {
		t.Fatal("no traces")
	}

	for _, trace := range file.Traces {
		t.Run(trace.Name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { replayTrace(t, trace.Steps) })
		})
	}
}

func replayTrace(t *testing.T, steps []step) {
	r := replay{places: make(map[string]*Place), groups: make(map[string]*Group), writes: make(map[string]context.Context)}
	for i, s := range steps {
		for name := range strings.SplitSeq(s.Who, " ") {
			r.apply(t, s, name)
		}
		if got, want := r.receiveTurns(), [3]string{s.Leads, s.Follows, s.Fails}; got != want {
			t.Fatalf("step %d: the callers that lead, follow and fail are %q, want %q", i, got, want)
		}
		if got := r.stoppedWrites(); got != s.Stops {
			t.Fatalf("step %d: the writes of %q have stopped, want %q", i, got, s.Stops)
		}
	}

	for _, p := range r.places {
		if !p.hasLeft {
			p.Leave(t.Context())
		}
	}
	if len(r.set.queues) > 0 {
		t.Error("the queue has outlived its callers")
	}
}

func (r *replay) apply(t *testing.T, s step, name string) {
	p, g := r.places[name], r.groups[name]
	sleep := func() { time.Sleep(time.Duration(s.Millis) * time.Millisecond) }
	switch s.Do {
	case "join":
		r.places[name] = Join(s.context(t), Shared[Scope](r.set.Scope("b"), Options{W: s.Options, IsAlone: s.Alone}), "k")
	case "cancel":
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		p.Leave(ctx)
	case "requeue":
		p.Requeue()
	case "unshare":
		p.StopSharing()
	case "sleep":
		sleep()
	case "read":
		g.BeginRead()
	case "run":
		g.Run(sleep)
	case "invite":
		for g.CanInvite() {
			g.Invite(name)
		}
	case "hold":
		p.Hold()
	case "detach":
		g.Detach()
	case "send":
		var writers []*Place
		for writer := range strings.FieldsSeq(s.For) {
			writers = append(writers, r.places[writer])
		}
		ctx, cancel := g.WriteContext(t.Context(), writers)
		t.Cleanup(cancel)
		r.writes[name] = ctx
	case "abandon":
		g.Finish(Abandoned)
	case "write":
		g.Finish(Written)
	case "skip":
		g.Finish(Unwritten)
	case "reject":
		g.Finish(Rejected)
	case "fail":
		g.RecordFailure(errors.New("unavailable"))
		g.Finish(Abandoned)
	default:
		t.Fatalf("unknown step %q", s.Do)
	}
}

func (s step) context(t *testing.T) context.Context {
	if s.Uncancellable {
		return context.WithoutCancel(t.Context())
	}
	if s.TimeoutMillis == 0 {
		return t.Context()
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Duration(s.TimeoutMillis)*time.Millisecond)
	t.Cleanup(cancel)
	return ctx
}

// receiveTurns returns the callers that now lead, follow and fail.
func (r *replay) receiveTurns() [3]string {
	var leads, follows, fails []string
	for _, name := range slices.Sorted(maps.Keys(r.places)) {
		if p := r.places[name]; p.hasLeft || len(p.turns) == 0 {
			continue
		}
		switch turn := <-r.places[name].turns; {
		case turn.Group != nil:
			r.groups[name] = turn.Group
			leads = append(leads, name)
		case turn.Err != nil:
			fails = append(fails, name)
		default:
			follows = append(follows, name)
		}
	}
	return [3]string{strings.Join(leads, " "), strings.Join(follows, " "), strings.Join(fails, " ")}
}

// stoppedWrites returns the leaders whose writes were canceled since the last call.
func (r *replay) stoppedWrites() string {
	var leaders []string
	for _, name := range slices.Sorted(maps.Keys(r.writes)) {
		if r.writes[name].Err() != nil {
			leaders = append(leaders, name)
			delete(r.writes, name)
		}
	}
	return strings.Join(leaders, " ")
}

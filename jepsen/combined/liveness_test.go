package combined

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/jepsen/internal/callers"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

const (
	// withCallers adds the workload of package callers. Every seed has it, but a preset only if it says so.
	withCallers = "retrying callers"
	// withBusyKey makes those callers send most of their calls to one linearizable key. It is only for presets.
	withBusyKey = "busy key"
	// withLastingFaults appends the phase of planner.healOneQuorum to the plan.
	withLastingFaults   = "lasting faults"
	lastingFaultsChance = 0.4

	// lastingLength is how long that phase leaves its faults in place. The quorum needs up to half of it to reconnect.
	lastingLength = 20 * time.Second
)

// Calls of all kinds, and many for one linearizable key, meet one lasting fault. The seeds take the faults in turn.
func TestSimulation_Liveness(t *testing.T) {
	checkPreset(t, []string{"liveness: judged during faults", callMultiplexed}, func(seed uint64) config {
		forced := only("puts")
		for name := range traitChances {
			forced[name] = false
		}
		for _, f := range faultKinds() {
			forced[f.name] = false
		}
		forced[withCallers] = true
		forced[withBusyKey] = true

		faults := []string{"isolation", "slowdisk", "power", "oneway"}
		fault := faults[seed%uint64(len(faults))]
		forced[withDistance] = fault == "oneway"

		c := drawShapedConfig(seed, shape{nodes: 3, replicas: 3}, forced)
		c.Speedup = 0.2
		c.minRoundTrip = maxRoundTrip - time.Millisecond
		c.options.Zones = 3

		// Each node has its turn, because only one of them coordinates the busy key.
		p := &planner{config: &c, r: draw.NewRand(seed, "lasting fault")}
		p.members = p.newNodes(c.options.Nodes)
		const turn = 30 * time.Second
		for i, victim := range p.members {
			from := time.Duration(i)*turn + time.Second
			p.drawSome(kindsNamed(faultKinds(), fault), 1, incident{from, from + turn/2, victim})
		}
		c.plan = c.plan.With(nil)
		c.callsEnd = c.plan[len(c.plan)-1].At
		return c
	})
}

// healOneQuorum adds faults to any members after the load, and then heals only a majority. A livelock that the other
// nodes cause would otherwise end with their faults, before a call has used up its bound.
func (p *planner) healOneQuorum() {
	isAfterLoad := func(s sim.Step) bool { return s.At > runLength+time.Second }
	if len(p.members) < 3 || p.Enabled[withAutoManage] || slices.ContainsFunc(p.plan, isAfterLoad) {
		return
	}

	began := runLength + 1500*time.Millisecond
	healed := began + draw.Between(p.r, 500*time.Millisecond, 3*time.Second)
	p.callsEnd = healed + lastingLength - model.CallBound

	members := p.shuffledMembers()
	minority := members[:(len(members)-1)/2]
	p.drawSome(kindsNamed(faultKinds(), "isolation", "kill", "stall"), 1, incident{began, healed, members[len(minority)]})

	// A heal ends the faults of all links, so those of the minority resume before any message has crossed them.
	first := len(p.plan)
	lasting := kindsNamed(faultKinds(), "oneway", "slow", "kill", "power", "slowdisk", "full")
	for _, victim := range minority {
		p.drawSome(lasting, 1, incident{began + 1, healed + lastingLength, victim})
	}
	for _, step := range p.plan[first:] {
		if step.Do == sim.FaultOneWay || step.Do == sim.FaultSlow {
			p.add(healed+1, step)
		}
	}
}

// runCallers sends calls through the embedded nodes and through a Go client of their own, which no proxy disturbs.
func (s *simulation) runCallers(log *slog.Logger) {
	goClient, err := s.workload.NewClient(withCallers)
	if err != nil {
		s.AddAnomaly("recovers", nil, "create the callers' client: %v", err)
		return
	}

	options := callers.Options{Seed: s.Seed, Interval: 200 * time.Millisecond, BusyShare: 0.2, Now: s.Now, Logger: log.With("node", "callers")}
	if s.Enabled[withBusyKey] {
		options.Interval = 20 * time.Millisecond
		options.BusyShare = 0.8
	}
	options.DrawRoute = func(r *rand.Rand) (callers.Route, bool) {
		route := callers.Route{Node: model.AnyNode, Bucket: func(name string) kv.ExtendedBucket { return goClient.Bucket(name) }}
		if r.IntN(2) == 0 {
			route = embeddedRoute(s.lab.Node(s.workload.DrawNode(r).Name()))
		}
		return route, !s.workload.IsQuiet()
	}

	load, cancel := context.WithTimeout(s.ctx, max(s.callsEnd, runLength))
	defer cancel()
	calls := callers.Run(s.ctx, load, options)
	if s.ctx.Err() == nil { // an aborted run cancels its calls
		s.calls = calls
	}
	if err := goClient.Close(); err != nil {
		s.AddAnomaly("recovers", nil, "close the callers' client: %v", err)
	}
}

func embeddedRoute(n *sim.Node) callers.Route {
	return callers.Route{Node: n.Name(), Bucket: func(name string) kv.ExtendedBucket {
		if p := n.Process(); p != nil {
			return p.Bucket(name)
		}
		return nil
	}}
}

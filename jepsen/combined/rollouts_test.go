package combined

import (
	"context"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/features"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// Garbage collection trims a busy key only once many actors have written it, and each restart adds at most one. An ordinary
// plan has too few restarts, so some seeds alternate between series of rollouts and incidents instead.

const (
	// withRollouts selects such a plan. It is not drawn like other traits, because it rules out many of them.
	withRollouts  = "rollouts"
	rolloutChance = 0.05

	// rolloutsPerSeries retires enough actors for a fold. A node is down during most of a series, so they are still there
	// when the incident begins.
	rolloutsPerSeries = 3

	keysTrimmed    = "keys trimmed"
	countersFolded = "busy counters folded"
	diskRolledBack = "a disk was rolled back to before a fold"
	clockWasWrong  = "busy counters folded while a clock was wrong"
)

// No increment is lost or counted twice, and no removed value returns, while busy keys are trimmed and their counters are
// folded during faults. Some writes have the context of a listing, or of a read from before a trim.
func TestSimulation_Rollouts(t *testing.T) {
	events := []string{
		keysTrimmed, countersFolded, diskRolledBack, clockWasWrong,
		features.WroteWithOldContext, features.ContextMetTrim, features.ContextMetFold, features.ResetSent,
	}
	checkPreset(t, events, drawRolloutConfig)
}

func hasRollouts(seed uint64) bool { return draw.NewRand(seed, withRollouts).Float64() < rolloutChance }

// drawRolloutConfig draws a run with rollouts and busy keys. Every third seed rolls back a disk.
func drawRolloutConfig(seed uint64) config {
	forced := preset{
		withRollouts: true, features.WithBusyKeys: true, "documents": true, features.SequentialDocuments: true, withGC: true,
		withLateChange: false, features.WithQuietPeriods: false, features.WithSweeps: false, features.WithLargeValues: false,

		// These need a grace period that is longer than the load.
		"feeds": false, "near caches": false, "backups": false, features.ExpiryEvents: false,
	}
	for _, f := range faultKinds() {
		if f.losesDisk && seed%3 == 0 {
			forced[f.name] = f.name == "restore"
		}
	}

	nodes := draw.Pick(draw.NewRand(seed, "nodes"), 3, 3, 3, 4, 5)
	c := drawShapedConfig(seed, shape{nodes: nodes, replicas: 3}, forced)
	c.Speedup = 0.3 // the busy keys and the bursts before each restart make up for it
	return c
}

// drawRollouts adds series of rollouts, each followed by an incident that overlaps with the trims that the series allows.
func (p *planner) drawRollouts(faults, changes []faultKind) {
	p.drawLongClockFault()
	faults = slices.DeleteFunc(faults, func(k faultKind) bool { return k.name == "clock" || k.name == allClocks })

	// A disk is lost only in the second half, when the first folds have happened. No layout change may precede that.
	early := slices.DeleteFunc(slices.Clone(faults), func(k faultKind) bool { return k.losesDisk })
	if len(early) < len(faults) || p.r.IntN(2) == 0 {
		changes = nil
	}

	for at := time.Second; at < runLength-8*time.Second; {
		at = p.drawRolloutSeries(at) + p.millis(0, 3500)
		in := incident{from: min(at, runLength-time.Second), victim: draw.Pick(p.r, p.members...)}
		in.to = min(in.from+p.millis(100, 2500), runLength)

		kinds := faults
		if at < runLength/2 {
			kinds = early
		}
		at = p.drawIncident(in, kinds, changes) + p.millis(1500, 3500)
	}
}

// drawRolloutSeries restarts the members in turn, and returns when the last one has started.
func (p *planner) drawRolloutSeries(at time.Duration) time.Duration {
	for range rolloutsPerSeries {
		for _, name := range p.members {
			in := incident{from: at, to: at + p.millis(100, 250), victim: name}
			p.kill(in)
			at = in.to + p.millis(50, 150)
		}
	}
	return at
}

// drawLongClockFault makes one clock or all of them wrong for several series. A clock that is behind dates new writes before the
// cutoff of a trim, and one that is ahead moves the cutoff past them.
func (p *planner) drawLongClockFault() {
	from := draw.Between(p.r, time.Second, runLength/2)
	in := incident{from: from, to: min(from+draw.Between(p.r, 10*time.Second, 25*time.Second), runLength)}

	switch p.r.IntN(3) {
	case 0:
		p.stepAllClocks(in)
	case 1:
		step := sim.Step{Do: sim.FaultClock, Node: draw.Pick(p.r, p.members...)}
		wrong := step
		wrong.Offset = draw.Pick(p.r, 3*time.Second, -3*time.Second, 50*time.Second, -50*time.Second, -50*time.Second, -3*time.Minute)
		p.during(in, wrong, step)
	}
}

// stepContext returns the context in which a step runs. After a crash, a node waits for its wall clock for up to two
// seconds, unless its deadline is near. That would delay the rest of a plan with rollouts until its faults had no length.
func (s *simulation) stepContext(step sim.Step) context.Context {
	if s.Enabled[withRollouts] && step.Do == sim.EndStart {
		return nearDeadline{s.ctx}
	}
	return s.ctx
}

// nearDeadline always has a deadline that is near, but does not expire, because a start can meet a slow disk or a stall.
type nearDeadline struct{ context.Context }

func (nearDeadline) Deadline() (time.Time, bool) { return time.Now().Add(100 * time.Millisecond), true }

// trimCounter counts the trims and folds of a run. A process's metrics end with it, so they are read before every step.
type trimCounter struct {
	counted      map[processMetric]int
	folds        int
	foldsAtCopy  int
	isClockWrong bool
}

type processMetric struct {
	process *henge.Node
	name    string
}

var trimEvents = map[string]string{"henge_trimmed_keys_total": keysTrimmed, "henge_trimmed_counters_total": countersFolded}

// countTrims records the trims and folds since its last call, before the given step is executed.
func (s *simulation) countTrims(next sim.Step) error {
	if !s.Enabled[withRollouts] {
		return nil
	}

	events := make(map[string]int)
	for _, n := range s.lab.Nodes() {
		isAffected := next.Node == n.Name() || next.Do != sim.FaultKill && next.Do != sim.EndStart // gathering is slow
		if isAffected && n.Process() != nil {
			if err := s.trims.addIncreases(n.Process(), events); err != nil {
				return err
			}
		}
	}

	c := &s.trims
	c.folds += events[countersFolded]
	if c.isClockWrong {
		events[clockWasWrong] = events[countersFolded]
	}
	s.lab.Sometimes.Add(events)

	switch next.Do {
	case sim.FaultClock:
		c.isClockWrong = next.Offset != 0
	case sim.FaultCopy:
		c.foldsAtCopy = c.folds
	case sim.FaultRestore:
		s.lab.Sometimes.SawIf(c.folds > c.foldsAtCopy, diskRolledBack)
	}
	return nil
}

// addIncreases adds to events what a process has counted since the last call.
func (c *trimCounter) addIncreases(process *henge.Node, events map[string]int) error {
	families, err := process.Metrics().Gather()
	for _, family := range families {
		if event, ok := trimEvents[family.GetName()]; ok {
			key, total := processMetric{process, event}, int(family.GetMetric()[0].GetCounter().GetValue())
			events[event] += total - c.counted[key]
			c.counted[key] = total
		}
	}
	return err
}

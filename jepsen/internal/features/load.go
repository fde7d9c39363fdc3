package features

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// generateLoad starts client actions until the load ends. Every fourth time, several clients race for one key.
func (w *Workload) generateLoad() {
	r := draw.NewRand(w.Seed, "load")
	maxInterval := time.Duration(float64(2*actionInterval) / cmp.Or(w.Speedup, 1))

	// The clients make up for the quiet periods, so that a run has the same number of actions.
	active := w.Length
	for _, period := range w.quietPeriods {
		active -= period.length
	}
	maxInterval = time.Duration(float64(maxInterval) * active.Seconds() / w.Length.Seconds())

	for w.think(draw.Between(r, 0, maxInterval)) {
		bucket, key, clients := w.drawBucket(r), w.drawKey(r), 1
		if r.IntN(4) == 0 {
			clients = 2 + r.IntN(3)
		}
		for range clients {
			w.startAction(r, w.drawFeature(r), w.DrawNode(r), bucket, key)
		}
	}
}

// quietPeriod is a part of the load in which clients start no actions, apart from the bursts before faults.
type quietPeriod struct{ from, length time.Duration }

// MinQuietPeriod exceeds the lead of a hybrid clock's persisted bound, so that the next writes find the clocks stopped.
const MinQuietPeriod = 3 * time.Second

// drawQuietPeriods returns one period in each half of the load, if the run has any. Each is longer than MinQuietPeriod,
// because the actions that have started still send requests for a while.
func (c *Config) drawQuietPeriods() (periods []quietPeriod) {
	if !c.Enabled[WithQuietPeriods] {
		return nil
	}

	r := draw.NewRand(c.Seed, WithQuietPeriods+" times")
	half := c.Length / 2
	for _, start := range []time.Duration{0, half} {
		length := draw.Between(r, 2*MinQuietPeriod, 4*MinQuietPeriod)
		periods = append(periods, quietPeriod{start + draw.Between(r, time.Second, half-length), length})
	}
	return periods
}

// think waits for the given time, and then until the end of any quiet period. It returns false if the load has ended.
func (w *Workload) think(d time.Duration) bool {
	resumeAt := w.Now() - w.startsAt + d
	for _, period := range w.quietPeriods {
		if period.from <= resumeAt && resumeAt < period.from+period.length {
			d += period.length // so that the clients do not all resume at the same instant
		}
	}
	return sleep(w.load, d)
}

// IsQuiet reports whether the load is in a quiet period.
func (w *Workload) IsQuiet() bool {
	now := w.Now() - w.startsAt
	return slices.ContainsFunc(w.quietPeriods, func(p quietPeriod) bool { return p.from <= now && now < p.from+p.length })
}

// burstSize is the number of actions in a burst.
const burstSize = 8

// Burst starts actions at one node within BurstLead.
func (w *Workload) Burst(r *rand.Rand, node Node) {
	for range burstSize {
		w.startAction(r, w.drawFeature(r), node, w.drawBucket(r), w.drawKey(r))
	}
}

// BurstPuts starts puts at any nodes within BurstLead.
func (w *Workload) BurstPuts(r *rand.Rand) {
	for range burstSize {
		w.startAction(r, Feature{Name: "puts", act: putBlindly}, w.DrawNode(r), w.drawBucket(r), w.drawKey(r))
	}
}

// Sweep runs an action on all keys at once. Each key has the same feature and bucket throughout a run, so that its
// requests before and after a fault compete.
func (w *Workload) Sweep(r *rand.Rand, node func() Node) {
	var weighted []Feature
	for _, f := range w.features {
		weighted = append(weighted, slices.Repeat([]Feature{f}, f.sweeps)...)
	}

	choice := draw.NewRand(w.Seed, "sweeping features")
	for i := range w.Keys {
		f, bucket := draw.Pick(choice, weighted...), draw.Pick(choice, model.SiblingsBucket, model.LWWBucket, model.LWWBucket, model.LWWBucket)

		// Most actions begin two round trips before the fault, when it finds a conditional write on only some replicas.
		delay := draw.Between(r, time.Millisecond, 3*time.Millisecond)
		if r.IntN(4) == 0 {
			delay = draw.Between(r, 0, BurstLead)
		}
		w.startActionAfter(delay, r, f, node(), bucket, w.keyName(i))
	}
}

func (w *Workload) drawFeature(r *rand.Rand) Feature {
	for {
		if f := draw.Pick(r, w.features...); f.act != nil {
			return f
		}
	}
}

// startAction starts the action of a feature within BurstLead.
func (w *Workload) startAction(r *rand.Rand, f Feature, node Node, bucket, key string) {
	w.startActionAfter(draw.Between(r, 0, BurstLead), r, f, node, bucket, key)
}

func (w *Workload) startActionAfter(delay time.Duration, r *rand.Rand, f Feature, node Node, bucket, key string) {
	c := w.drawSession(r, f.Name, node, bucket, key)
	w.actions.Go(func() {
		w.pause(delay)
		f.act(c)
	})
}

// contend runs an action, and now and then has several other clients run it on the same key at once.
func (c *session) contend(act func(*session)) {
	if c.r.IntN(6) == 0 {
		for range 4 {
			c.startAction(c.r, Feature{Name: c.feature, act: act}, c.DrawNode(c.r), c.bucket, c.key)
		}
	}
	act(c)
}

// drawSession returns a session with a generator of its own, and random quorums, retries, route and proxy.
func (w *Workload) drawSession(r *rand.Rand, feature string, node Node, bucket, key string) *session {
	c := w.newSession(rand.New(rand.NewPCG(r.Uint64(), 0)), feature, node, bucket, key)
	c.quorums = w.drawRequestQuorums(r)
	c.maxAttempts = draw.Pick(r, 1, 3, 3)
	if w.Enabled[WithHTTP] {
		c.route = pickFavorite(&w.Config, r, "route", viaProcess, viaGoClient, viaPlainHTTP)
	}
	if c.route != viaProcess && w.Enabled[WithProxy] && r.IntN(3) > 0 {
		c.proxy = w.drawProxyPlan(r)
	}
	return c
}

func (w *Workload) drawBucket(r *rand.Rand) string {
	if w.hasRegisterBucket.Load() && r.IntN(4) == 0 {
		return model.RegisterBucket
	}
	return draw.Pick(r, model.SiblingsBucket, model.SiblingsBucket, model.LWWBucket, model.LWWBucket, model.LWWBucket)
}

// drawKey returns a key from a window that moves over all keys during the run, or now and then an earlier one.
func (w *Workload) drawKey(r *rand.Rand) string {
	const window = 3
	first := int(time.Duration(w.Keys-window+1) * (w.Now() - w.startsAt) / (w.Length + time.Second))
	if r.IntN(16) == 0 {
		return w.keyName(r.IntN(first + 1))
	}
	return w.keyName(first + r.IntN(window))
}

// DrawNode returns a random node that a client might use. The node is down only if all are.
func (w *Workload) DrawNode(r *rand.Rand) Node {
	nodes := slices.DeleteFunc(slices.Clone(w.cluster.Nodes()), func(n Node) bool { return !n.Serving() })
	if len(nodes) == 0 {
		nodes = w.cluster.Members()
	}
	return nodes[r.Uint64()%uint64(len(nodes))]
}

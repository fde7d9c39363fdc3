//go:build long

package singlefault

import (
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// fault is a failure of one node.
type fault struct {
	name string
	// inject starts the fault on c.faulty, and returns when it has ended it, after about d.
	inject func(t *testing.T, c *cluster, d time.Duration)
	// isDiskFault extends the promise to the program that embeds the faulty node.
	isDiskFault bool
	// affectsReads needs a faulty node that has more data than memory.
	affectsReads bool
	// isIntermittent marks a fault that begins or ends at least every two seconds, so that it has no steady state.
	isIntermittent bool
	// hasTwoCoordinators marks a node that clients still use, while its peers have failed over from it.
	hasTwoCoordinators bool
}

// promisedFaults are selected by the seed's remainder, and mutants name seeds, so add new ones at the end.
var promisedFaults = []fault{
	{name: "kill", inject: kill},
	{name: "slow disk", inject: slowDisk, isDiskFault: true},
	{name: "pause", inject: pause},
	{name: "stalled disk", inject: stallDisk, isDiskFault: true},
	{name: "cut from peers", inject: cutFromPeers},
	{name: "full disk", inject: fillDisk, isDiskFault: true},
	{name: "power loss", inject: powerOff},
	{name: "restart", inject: restart},
	{name: "cut from all", inject: cutFromAll},
	{name: "sends no requests", inject: cutOutgoingRequests},
	{name: "slow reads", inject: slowReads, isDiskFault: true, affectsReads: true},
	{name: "receives no requests", inject: cutIncomingRequests, hasTwoCoordinators: true},
	{name: "stalled reads", inject: stallReads, isDiskFault: true, affectsReads: true},
	{name: "repeated pauses", inject: pauseRepeatedly, isIntermittent: true},
}

var unpromisedFaults = []fault{
	{name: "packet loss", inject: losePackets},
	{name: "CPU starvation", inject: starve},
}

func kill(t *testing.T, c *cluster, d time.Duration) {
	c.faulty.Kill()
	c.startAfter(t, d)
}

func powerOff(t *testing.T, c *cluster, d time.Duration) {
	c.faulty.PowerOff(0)
	c.startAfter(t, d)
}

// restart stops the node as SIGTERM does. In half of the seeds, it returns before gossip has detected its absence.
func restart(t *testing.T, c *cluster, d time.Duration) {
	must.Do(t, c.faulty.Process().Drain(t.Context()))
	must.Do(t, c.faulty.Process().Close())
	c.faulty.Kill()

	c.startAfter(t, pick(c.rand, time.Second, d))
}

func (c *cluster) startAfter(t *testing.T, d time.Duration) {
	time.Sleep(d)
	must.Do(t, c.faulty.Start(t.Context()))
	c.faulty.SlowDisk(normalFsync)
}

func pause(_ *testing.T, c *cluster, d time.Duration) {
	c.faulty.Stall(d)
	time.Sleep(d)
}

// pauseRepeatedly lets the node pause and run in turns of about a second.
func pauseRepeatedly(t *testing.T, c *cluster, d time.Duration) {
	turn := func() time.Duration { return 500*time.Millisecond + time.Duration(c.rand.Int64N(int64(time.Second))) }

	end := time.Now().Add(d)
	pause(t, c, turn())
	for time.Now().Before(end) {
		time.Sleep(turn())
		pause(t, c, turn())
	}
}

func rpcAddress(node string) string { return node + ":7421" }

// cutOutgoingRequests acts like a wrong egress rule. The node still responds to its peers and clients.
func cutOutgoingRequests(_ *testing.T, c *cluster, d time.Duration) {
	for _, peer := range c.healthyNames() {
		c.Net.Cut(c.faulty.Name(), rpcAddress(peer))
	}
	time.Sleep(d)
	c.Net.Heal()
}

// cutIncomingRequests acts like a wrong ingress rule. The node still reaches its peers, and responds to its clients.
func cutIncomingRequests(_ *testing.T, c *cluster, d time.Duration) {
	for _, peer := range c.healthyNames() {
		c.Net.Cut(peer, rpcAddress(c.faulty.Name()))
	}
	time.Sleep(d)
	c.Net.Heal()
}

func cutFromPeers(_ *testing.T, c *cluster, d time.Duration) { c.cut(c.healthyNames(), d) }

func cutFromAll(_ *testing.T, c *cluster, d time.Duration) {
	c.cut(append(c.healthyNames(), clientHost), d)
}

func (c *cluster) cut(hosts []string, d time.Duration) {
	c.Net.Split([]string{c.faulty.Name()}, hosts)
	time.Sleep(d)
	c.Net.Heal()
}

func (c *cluster) healthyNames() []string {
	return slices.DeleteFunc(c.Names(), func(name string) bool { return name == c.faulty.Name() })
}

func slowDisk(_ *testing.T, c *cluster, d time.Duration) {
	c.faulty.SlowDisk(time.Duration(pick(c.rand, 20, 40, 80, 200, 500, 1000, 4000)) * time.Millisecond)
	time.Sleep(d)
	c.faulty.SlowDisk(normalFsync)
}

// stallDisk makes one fsync last for the whole fault.
func stallDisk(_ *testing.T, c *cluster, d time.Duration) {
	c.faulty.SlowDisk(d)
	time.Sleep(d)
	c.faulty.SlowDisk(normalFsync)
}

// fillDisk either crosses the low watermark, or makes writes to the WAL fail.
func fillDisk(t *testing.T, c *cluster, d time.Duration) {
	must.Do(t, c.Do(t.Context(), sim.Step{Do: sim.FaultFull, Node: c.faulty.Name(), Used: pick(c.rand, 99, 100)}))
	time.Sleep(d)
	must.Do(t, c.Do(t.Context(), sim.Step{Do: sim.FaultFull, Node: c.faulty.Name()}))
}

func losePackets(_ *testing.T, c *cluster, d time.Duration) {
	for _, host := range append(c.healthyNames(), clientHost) {
		c.Net.Slow(host, c.faulty.Name(), 0, 0.05)
		c.Net.Slow(c.faulty.Name(), host, 0, 0.05)
	}
	time.Sleep(d)
	c.Net.Heal()
}

// starve lets the node run for 5 ms in every 100, as a CPU quota does.
func starve(_ *testing.T, c *cluster, d time.Duration) {
	const period = 100 * time.Millisecond
	for range d / period {
		c.faulty.Stall(period - 5*time.Millisecond)
		time.Sleep(period)
	}
}

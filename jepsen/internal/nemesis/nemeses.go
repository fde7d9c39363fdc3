package nemesis

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
)

// nemeses maps each nemesis name to its definition.
var nemeses = map[string]nemesisSpec{
	"halves":   {true, Network, "partition the nodes into two halves", drawHalves},
	"one":      {true, Network, "isolate one node", drawOne},
	"ring":     {true, Network, "let every node reach a different majority", drawRing},
	"bridge":   {true, Network, "partition into two halves, with one node that reaches both", drawBridge},
	"oneway":   {true, Network, "drop all packets to one node, or all packets from it", drawOneWay},
	"flapping": {true, Network, "partition and heal about once per second", drawFlapping},
	"slow":     {true, Network, "add delay and jitter to one node's links", drawSlow},
	"link":     {true, Network, "cut the link between two nodes", drawLink},
	"distant":  {true, Network, "give all links round trips of 80 to 220 ms", drawDistant},
	"loss":     {true, Network, "drop and duplicate packets on one node's links", drawLoss},
	"gossip":   {true, Network, "drop gossip (UDP) between two halves, but not TCP", drawGossip},
	"kill":     {false, Signals, "kill a node (SIGKILL) and restart it later", drawKill},
	"pause":    {false, Signals, "pause a node (SIGSTOP) and resume it later", drawPause},
	"rolling":  {false, Signals, "restart every node gracefully, one at a time", drawRolling},
	"replace":  {false, Signals, "kill a node permanently and replace it with the spare (once per run)", drawReplace},
	"power":    {false, LoopDisks, "cut a node's power, discarding unsynced writes", drawPower},
	"full":     {false, Mounts, "fill a node's disk temporarily", drawFull},
	"cpu":      {false, CPUQuota, "limit a node to 5% of a CPU", drawCPU},
	"disk":     {false, DiskQuota, "throttle a node's disk to about 100 ms per fsync", drawDisk},
	"clock":    {false, ClockFile, "skew a node's clock by seconds, within the allowed bound", drawClock},
	"jump":     {false, ClockFile, "skew a node's clock by up to two hours; that node is exempt from the availability check", drawJump},
}

func drawHalves(d *planBuilder, at, duration time.Duration) time.Duration {
	o := d.shuffledNodes()
	a, b := o[:len(o)/2], o[len(o)/2:]
	return d.addLinkFault(at, duration, fmt.Sprintf("halves: %s | %s", d.nodeNames(a), d.nodeNames(b)), link.Split(a, b), link.State{Cut: true})
}

func drawOne(d *planBuilder, at, duration time.Duration) time.Duration {
	o := d.shuffledNodes()
	return d.addLinkFault(at, duration, fmt.Sprintf("one: %s | %s", d.nodeNames(o[:1]), d.nodeNames(o[1:])), link.Split(o[:1], o[1:]), link.State{Cut: true})
}

func drawRing(d *planBuilder, at, duration time.Duration) time.Duration {
	o := d.shuffledNodes()
	around := make([]string, len(o))
	for i, n := range o {
		around[i] = d.nodes[n]
	}
	return d.addLinkFault(at, duration, "ring of majorities: "+strings.Join(around, " "), link.Ring(o), link.State{Cut: true})
}

func drawBridge(d *planBuilder, at, duration time.Duration) time.Duration {
	o := d.shuffledNodes()
	half := (len(o) - 1) / 2
	description := fmt.Sprintf("bridge: %s | %s, both reach %s", d.nodeNames(o[1:1+half]), d.nodeNames(o[1+half:]), d.nodeNames(o[:1]))
	return d.addLinkFault(at, duration, description, link.Bridge(o), link.State{Cut: true})
}

func drawOneWay(d *planBuilder, at, duration time.Duration) time.Duration {
	o := d.shuffledNodes()
	shape := link.OneWay(o, o[0])
	description := d.nodeNames(o[:1]) + " receives no packets"
	if d.rand.IntN(2) == 0 {
		description = "no packets arrive from " + d.nodeNames(o[:1])
		for i := range shape {
			shape[i] = shape[i].Back()
		}
	}
	return d.addLinkFault(at, duration, "one way: "+description, shape, link.State{Cut: true})
}

func drawFlapping(d *planBuilder, at, duration time.Duration) time.Duration {
	o := d.shuffledNodes()
	a, b := o[:len(o)/2], o[len(o)/2:]
	end := at + duration
	for at < end {
		at = d.addLinkFault(at, d.randomDuration(200*time.Millisecond, time.Second), fmt.Sprintf("flapping: %s | %s", d.nodeNames(a), d.nodeNames(b)), link.Split(a, b), link.State{Cut: true})
		at += d.randomDuration(200*time.Millisecond, time.Second)
	}
	return at
}

func drawSlow(d *planBuilder, at, duration time.Duration) time.Duration {
	s := link.State{Delay: d.randomDuration(10*time.Millisecond, 80*time.Millisecond), Jitter: d.randomDuration(time.Millisecond, 30*time.Millisecond)}
	o := d.shuffledNodes()
	return d.addLinkFault(at, duration, fmt.Sprintf("slow: links of %s are delayed by %v to %v", d.nodeNames(o[:1]), s.Delay, s.Delay+s.Jitter), link.Split(o[:1], o[1:]), s)
}

func drawLink(d *planBuilder, at, duration time.Duration) time.Duration {
	o := d.shuffledNodes()
	a, b := o[:1], o[1:min(2, len(o))]
	return d.addLinkFault(at, duration, fmt.Sprintf("link: %s | %s", d.nodeNames(a), d.nodeNames(b)), link.Split(a, b), link.State{Cut: true})
}

func drawDistant(d *planBuilder, at, duration time.Duration) time.Duration {
	s := link.State{Delay: d.randomDuration(40*time.Millisecond, 110*time.Millisecond)}
	var all link.Shape
	o := d.shuffledNodes()
	for i := range o {
		all = append(all, link.Split(o[i:i+1], o[:i])...)
	}
	return d.addLinkFault(at, duration, fmt.Sprintf("distant: all round trips take %v", 2*s.Delay), all, s)
}

func drawLoss(d *planBuilder, at, duration time.Duration) time.Duration {
	s := link.State{Loss: 0.02 + 0.18*d.rand.Float64(), Duplicate: 0.2 * d.rand.Float64()}
	o := d.shuffledNodes()
	return d.addLinkFault(at, duration, fmt.Sprintf("loss: links of %s drop %.0f%% and duplicate %.0f%% of packets", d.nodeNames(o[:1]), 100*s.Loss, 100*s.Duplicate), link.Split(o[:1], o[1:]), s)
}

func drawGossip(d *planBuilder, at, duration time.Duration) time.Duration {
	o := d.shuffledNodes()
	a, b := o[:len(o)/2], o[len(o)/2:]
	return d.addLinkFault(at, duration, fmt.Sprintf("gossip only: %s | %s", d.nodeNames(a), d.nodeNames(b)), link.Split(a, b), link.State{Deaf: true})
}

const (
	// throttledCPUPercent lets a node make progress, but not keep up with the load.
	throttledCPUPercent = 5
	// throttledDiskIOPS makes each fsync take about 100 ms.
	throttledDiskIOPS = 20
)

// Faults that affect a single node. NODE in a description is replaced by the node's name.
var (
	drawKill  = onRandomNode(Step{Do: Kill, Words: "NODE is killed"}, Step{Do: Start, Words: "NODE starts"})
	drawPause = onRandomNode(Step{Do: Pause, Words: "NODE is paused"}, Step{Do: Resume, Words: "NODE is resumed"})
	drawPower = onRandomNode(Step{Do: Power, Words: "NODE loses power and its unsynced writes"}, Step{Do: Start, Words: "NODE starts"})
	drawFull  = onRandomNode(Step{Do: Fill, Words: "the disk of NODE is full"}, Step{Do: Room, Words: "the disk of NODE has free space again"})
	drawCPU   = onRandomNode(Step{Do: Quota, Percent: throttledCPUPercent, Words: fmt.Sprintf("NODE is limited to %d%% of a CPU", throttledCPUPercent)},
		Step{Do: Quota, Words: "the CPU limit of NODE is removed"})
	drawDisk = onRandomNode(Step{Do: Throttle, Ops: throttledDiskIOPS, Words: fmt.Sprintf("the disk of NODE is limited to %d IOPS", throttledDiskIOPS)},
		Step{Do: Throttle, Words: "the IOPS limit of NODE is removed"})
)

// onRandomNode returns a fault generator that applies the first step to a random node, and later ends the fault with
// the second step.
func onRandomNode(do, undo Step) func(d *planBuilder, at, duration time.Duration) time.Duration {
	return func(d *planBuilder, at, duration time.Duration) time.Duration {
		do := do
		undo := undo
		do.Node = d.randomNode()
		do.Words = strings.ReplaceAll(do.Words, "NODE", do.Node)
		undo.Words = strings.ReplaceAll(undo.Words, "NODE", do.Node)
		return d.addNodeFault(at, duration, do, undo)
	}
}

func drawRolling(d *planBuilder, at, _ time.Duration) time.Duration {
	for _, i := range d.shuffledNodes() {
		n := d.nodes[i]
		at = d.addNodeFault(at, 500*time.Millisecond, Step{Do: Stop, Node: n, Words: n + " is stopped gracefully"}, Step{Do: Start, Words: n + " starts"})
		at += 500 * time.Millisecond
	}
	return at
}

// drawReplace adds a fault that permanently replaces a random member with the cluster's one standby node. If that node
// has already been used, the fault kills and restarts a member instead.
func drawReplace(d *planBuilder, at, duration time.Duration) time.Duration {
	if d.spare == "" {
		return drawKill(d, at, duration)
	}
	i := d.rand.IntN(len(d.nodes))
	n := d.nodes[i]
	with := d.spare
	d.addStep(Step{At: at, Do: Swap, Node: n, With: with, Words: with + " replaces " + n + ", which is killed permanently"})
	d.spare = ""
	d.replacedAt = at
	d.nodesAfterReplace = slices.Clone(d.nodes)
	d.nodesAfterReplace[i] = with
	return at + duration
}

func drawClock(d *planBuilder, at, duration time.Duration) time.Duration {
	n := d.randomNode()
	return d.addClockSkew(at, duration, n, d.randomDuration(time.Second, 30*time.Second))
}

func drawJump(d *planBuilder, at, duration time.Duration) time.Duration {
	return d.addClockSkew(at, duration, d.randomNode(), d.randomDuration(2*maxClockSkew, 2*time.Hour))
}

// addClockSkew sets the clock of node n ahead or behind by offset, and resets it later.
func (d *planBuilder) addClockSkew(at, duration time.Duration, n string, offset time.Duration) time.Duration {
	offset = offset.Truncate(time.Millisecond)
	if d.rand.IntN(2) == 0 {
		offset = -offset
	}
	return d.addNodeFault(at, duration,
		Step{Do: Clock, Node: n, Offset: offset, Words: fmt.Sprintf("the clock of %s is skewed by %v", n, offset)},
		Step{Do: Clock, Words: "the clock of " + n + " is reset"})
}

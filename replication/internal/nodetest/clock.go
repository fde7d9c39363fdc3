package nodetest

import (
	"time"
)

// SetClockOffset skews a node's wall clock.
func (n *Node) SetClockOffset(off time.Duration) { n.ClockOffset.Store(int64(off)) }

// StepAllClocks steps every wall clock, and waits until the nodes have measured each other's again.
func (c *Cluster) StepAllClocks(offset time.Duration) {
	for _, n := range c.Nodes {
		n.SetClockOffset(offset)
	}
	time.Sleep(6 * time.Second)
}

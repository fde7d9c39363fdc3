package sim

import (
	"sync/atomic"
	"time"
)

// SlowDisk adds a delay to every WAL fsync of the node, until it is called with 0 or the node crashes.
func (n *Node) SlowDisk(delay time.Duration) {
	n.lab.Net.faultLog.add(Step{Do: FaultSlowDisk, Node: n.name, Delay: delay}.String())
	n.mu.Lock()
	defer n.mu.Unlock()
	n.disk.setSyncDelay(delay)
}

// Stall simulates a process that gets no CPU for the given time, and returns immediately. Until then its timers do not
// fire, and it neither receives nor sends anything.
func (n *Node) Stall(d time.Duration) {
	n.lab.Net.faultLog.add(Step{Do: FaultStall, Node: n.name, Delay: d}.String())
	if p := n.currentProcess(); p != nil {
		p.host.stall.extend(d)
		p.clock.stall.extend(d)
	}
}

// stallPeriod is the end of a stall, in Unix nanoseconds of true time. The zero value is no stall.
type stallPeriod struct{ until atomic.Int64 }

// extend never shortens a stall, because the timers that it has postponed would stay behind the rest of the process.
func (s *stallPeriod) extend(d time.Duration) {
	s.until.Store(max(s.until.Load(), time.Now().Add(d).UnixNano()))
}

// remaining returns the time until the stall ends, which is not positive if there is none.
func (s *stallPeriod) remaining() time.Duration { return time.Until(time.Unix(0, s.until.Load())) }

package sim

import (
	"encoding/binary"
	"slices"
	"sync"
	"time"
)

// Computation and transmission take no virtual time, so by default nothing in a lab can be overloaded. This file gives
// nodes a service rate and links a bandwidth.

// CPUCost is the virtual time that a node spends on its work. The zero value makes all work free.
type CPUCost struct {
	PerMessage time.Duration // for each RPC frame received, each read from a client's connection, and each WAL write
	PerKiB     time.Duration // for the bytes of those
}

// SetCPUCost gives the node's current process one CPU, for which all incoming data queues. The node pays for a message
// before it sees it, so rejected, expired and duplicate requests use capacity too. Timers and embedded calls are not
// delayed. It has no effect on a node that is down.
func (n *Node) SetCPUCost(cost CPUCost) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.proc == nil {
		return
	}

	cpu := newResource(cost.PerMessage, cost.PerKiB)
	n.proc.host.cpu.Store(cpu)
	n.disk.cpu.Store(cpu)
}

// SetBandwidth limits each direction between two hosts to the given bits per second, which their connections share.
// Zero removes the limit. Like the distance, it outlasts Heal.
func (n *Network) SetBandwidth(a, b string, bitsPerSecond int64) {
	var perKiB time.Duration
	if bitsPerSecond > 0 {
		perKiB = time.Duration(8 * 1024 * int64(time.Second) / bitsPerSecond)
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	n.faultLinkLocked(a, b).bandwidth = newResource(0, perKiB)
	n.faultLinkLocked(b, a).bandwidth = newResource(0, perKiB)
}

// resource is a CPU or a link, which does its work in FIFO order. A nil resource is infinitely fast.
type resource struct {
	perMessage, perKiB time.Duration

	mu        sync.Mutex // guards busyUntil
	busyUntil time.Time
}

func newResource(perMessage, perKiB time.Duration) *resource {
	if perMessage == 0 && perKiB == 0 {
		return nil
	}
	return &resource{perMessage: perMessage, perKiB: perKiB}
}

// reserve queues work, and returns the time until it is complete.
func (r *resource) reserve(messages, bytes int) time.Duration {
	if r == nil {
		return 0
	}
	r.mu.Lock()
	defer r.mu.Unlock()

	backlog := max(time.Until(r.busyUntil), 0)
	delay := backlog + time.Duration(messages)*r.perMessage + time.Duration(bytes)*r.perKiB/1024
	r.busyUntil = time.Now().Add(delay)
	return delay
}

// maxReadBytes is how much a connection transfers before the others that share its link or CPU have their turn.
const maxReadBytes = 64 << 10

// isLimitedLocked reports whether the stream's data must wait for a link or a CPU.
func (s *connStream) isLimitedLocked() bool {
	return s.state.bandwidth != nil || s.to.host.cpu.Load() != nil
}

// reserveLocked queues the data that has arrived for the link and the receiver's CPU, and schedules its delivery.
func (s *connStream) reserveLocked() {
	// Like a read from a socket, take all that has arrived. Otherwise a connection that multiplexes many requests would
	// get no more of the CPU than one that carries a single request.
	read := &streamSegment{isReserved: true}
	for len(s.queue) > 0 && len(read.data) < maxReadBytes && !s.queue[0].arrivesAt.After(time.Now()) {
		seg := s.queue[0]
		n := min(len(seg.data), maxReadBytes-len(read.data))
		frames := seg.frames * n / max(len(seg.data), 1)
		read.data = append(read.data, seg.data[:n]...)
		read.frames += frames
		seg.data = seg.data[n:]
		seg.frames -= frames

		if len(seg.data) > 0 || seg.fin || seg.reset {
			break
		}
		s.queue = s.queue[1:]
	}

	transmission := s.state.bandwidth.reserve(0, len(read.data))
	processing := s.to.host.cpu.Load().reserve(max(read.frames, 1), len(read.data))
	read.arrivesAt = time.Now().Add(max(transmission, processing))
	s.queue = slices.Insert(s.queue, 0, read)
	s.scheduleLocked(read)
}

// countFrames returns the number of RPC frames in the data of one write.
func (c *simConn) countFrames(p []byte) (frames int) {
	if !c.hasFrames(p) {
		return 0
	}
	for at := int64(0); at+frameLengthBytes <= int64(len(p)); frames++ {
		at += frameLengthBytes + int64(binary.BigEndian.Uint32(p[at:]))
	}
	return frames
}

package lab

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"
	"time"
)

// A fault of a link strikes all phases of a request alike. This file delays single RPC messages instead, as a busy
// scheduler can, so that a coordinator may complete its read and then fail to replicate, for example.

const (
	// reorderPeriod is how long a sender's messages of one kind are treated alike. It covers a fan-out or a resend.
	reorderPeriod = 10 * time.Millisecond
	// methodResponse stands for the method of all responses and keep-alives, whose frames name none.
	methodResponse = 0
)

// reordering is the setting of FaultReorder. The zero value delays nothing.
type reordering struct {
	share    float64 // of the messages, on average
	maxDelay time.Duration

	// Of a backlogged node's messages, some kinds are all delayed, such as the writes that it receives or the reads that
	// it sends. The node can then have stale copies, or copies that no other node has, and still coordinate.
	backlogged []string
	since      uint64 // selects the kinds
}

func (n *Network) setReordering(r reordering) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.reordering = r
	n.reordering.since = nowNanos()
}

// reordersLocked reports whether p must be passed to sendFramesLocked. It must while any frame is delayed, which could
// otherwise be sent in the middle of a write that waits for the send window.
func (c *simConn) reordersLocked(p []byte) bool {
	if c.net.reordering.share == 0 && c.delayedFrames == 0 {
		return false
	}
	isRPC := strings.HasSuffix(string(c.local), ":"+portRPC) || strings.HasSuffix(string(c.remote), ":"+portRPC)
	return isRPC && !bytes.HasPrefix(p, []byte("HENGE"))
}

// sendFramesLocked sends whole frames, whose format package rpc documents, and delays some of them.
func (c *simConn) sendFramesLocked(frames []byte) {
	const lengthBytes, kindCall, kindResponse, kindKeepAlive = 4, 1, 2, 5
	for len(frames) > 0 {
		frame := bytes.Clone(frames[:lengthBytes+binary.BigEndian.Uint32(frames)])
		frames = frames[len(frame):]

		var delay time.Duration
		var isReset bool
		switch frame[lengthBytes] {
		case kindCall:
			_, idBytes := binary.Uvarint(frame[lengthBytes+1:])
			delay, isReset = c.drawDelayLocked(frame[lengthBytes+1+idBytes])
		case kindResponse, kindKeepAlive:
			delay, _ = c.drawDelayLocked(methodResponse)
		}
		c.sendFrameLocked(frame, delay)

		// As after a firewall's reset, the call still arrives although its sender has lost the connection.
		if isReset {
			c.brokenErr = errReset
			c.cond.Broadcast()
		}
	}
}

func (c *simConn) sendFrameLocked(frame []byte, delay time.Duration) {
	if delay == 0 {
		c.out.sendLocked(streamSegment{data: frame})
		return
	}

	c.delayedFrames++
	time.AfterFunc(delay, func() {
		c.net.mu.Lock()
		defer c.net.mu.Unlock()
		c.delayedFrames--
		if c.out.state.streams[c.out] && !c.host.dead {
			c.out.sendLocked(streamSegment{data: frame})
		}
	})
}

// drawDelayLocked decides what happens to a call of the given method, or with methodResponse to a response.
func (c *simConn) drawDelayLocked(method byte) (delay time.Duration, isReset bool) {
	// Each seed spares some methods and concentrates on others.
	r := c.net.reordering
	kind := hashParts(c.net.seed, uint64(method))
	share := r.share * []float64{0, 0.5, 1, 2.5}[kind%4]

	// In half of the periods, the messages to all peers have the same delay.
	draw := hashParts(kind, hashString(c.host.name), nowNanos()/uint64(reorderPeriod))
	if draw%2 == 0 {
		draw = hashParts(draw, hashString(c.out.link.to))
	}

	switch backlog, isBacklogged := r.backlogOf(c.out.link, method); {
	case isBacklogged:
		kind = backlog
		delay = r.maxDelay/2 + durationBelow(hashParts(draw, 1), r.maxDelay/2)
	case float64(mix64(draw)%1000) < 1000*share:
		delay = durationBelow(hashParts(draw, 1), r.maxDelay>>(hashParts(draw, 2)%3))
	default:
		return 0, false
	}

	// The jitter keeps timers from coinciding. Only a few kinds of message reset their connections.
	delay += durationBelow(hashParts(c.out.id, nowNanos(), uint64(c.delayedFrames)), latencyJitter)
	return delay, mix64(kind)%4 == 0 && hashParts(draw, 3)%2 == 0
}

// backlogOf reports whether all messages of a method on a link are delayed, and returns a hash of that kind of message.
func (r *reordering) backlogOf(link directedLink, method byte) (kind uint64, isBacklogged bool) {
	// Late responses would affect all methods, and so hide the differences between them.
	oneIn := uint64(2)
	if method == methodResponse {
		oneIn = 4
	}

	for direction, node := range []string{link.from, link.to} {
		kind = hashParts(r.since, uint64(method), uint64(direction), hashString(node))
		if kind%oneIn == 0 && slices.Contains(r.backlogged, node) {
			return kind, true
		}
	}
	return 0, false
}

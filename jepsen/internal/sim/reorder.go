package sim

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
	// frameLengthBytes is the size of the length field with which a frame begins.
	frameLengthBytes = 4
)

// The kinds of frame, whose format package rpc documents.
const (
	kindCall = 1 + iota
	kindResponse
	kindError
	kindChunk
	kindKeepAlive
)

// frame is a copy of one RPC frame, with its decoded header.
type frame struct {
	data   []byte
	kind   byte
	id     uint64
	method byte // methodResponse unless it is a call
}

// parseFrame decodes the first of the given frames.
func parseFrame(frames []byte) frame {
	f := frame{data: bytes.Clone(frames[:frameLengthBytes+binary.BigEndian.Uint32(frames)]), kind: frames[frameLengthBytes]}

	id, idBytes := binary.Uvarint(f.data[frameLengthBytes+1:])
	f.id = id
	if f.kind == kindCall {
		f.method = f.data[frameLengthBytes+1+idBytes]
	}
	return f
}

// reordering is the setting of FaultReorder or FaultKeyIsolation. The zero value delays nothing.
type reordering struct {
	share    float64 // of the messages, on average
	maxDelay time.Duration

	// Of a backlogged node's messages, some kinds are all delayed, such as the writes that it receives or the reads that
	// it sends. The node can then have stale copies, or copies that no other node has, and still coordinate.
	backlogged []string
	since      uint64 // selects the kinds

	keys *keyIsolation // if set, it decides all delays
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
	if r := &c.net.reordering; r.share == 0 && r.keys == nil && c.delayedFrames == 0 {
		return false
	}
	return c.hasFrames(p)
}

// hasFrames reports whether the data of a write consists of RPC frames.
func (c *simConn) hasFrames(p []byte) bool {
	isRPC := strings.HasSuffix(string(c.local), ":"+portRPC) || strings.HasSuffix(string(c.remote), ":"+portRPC)
	return isRPC && !bytes.HasPrefix(p, []byte("HENGE"))
}

// sendFramesLocked sends whole frames, and delays some of them.
func (c *simConn) sendFramesLocked(frames []byte) {
	for len(frames) > 0 {
		f := parseFrame(frames)
		frames = frames[len(f.data):]

		delay, isReset := c.delayOfLocked(f)
		if delay > 0 { // the jitter keeps timers from coinciding
			delay += durationBelow(hashParts(c.out.id, nowNanos(), uint64(c.delayedFrames)), latencyJitter)
		}

		// A late keep-alive would count as a slow round trip, and so raise the timeouts of all other keys.
		if delay == 0 || f.kind != kindKeepAlive || c.net.reordering.keys == nil {
			c.sendFrameLocked(f.data, delay)
		}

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

func (c *simConn) delayOfLocked(f frame) (delay time.Duration, isReset bool) {
	switch keys := c.net.reordering.keys; {
	case f.kind == kindChunk:
		return 0, false
	case keys != nil:
		return keys.delayOf(c, f)
	case f.kind == kindError:
		return 0, false
	}
	return c.drawDelayLocked(f.method)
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

	// Only a few kinds of call reset their connections.
	return delay, method != methodResponse && mix64(kind)%4 == 0 && hashParts(draw, 3)%2 == 0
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

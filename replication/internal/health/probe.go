package health

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"syscall"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// Probe timing. The first probe is sent immediately, because one late response need not mean a failure. Later ones back
// off exponentially, so that a node that stays down costs little.
const (
	// ProbeTimeout is the timeout of a regular probe, unless the node's Timeout is longer.
	ProbeTimeout     = 500 * time.Millisecond
	minProbeInterval = 50 * time.Millisecond
	maxProbeInterval = time.Second
)

// MinTimeout is how long a node on a local link may be silent before it is suspected. It is far above the latency of a
// healthy node, including an fsync, and far below a client's timeout.
const MinTimeout = 100 * time.Millisecond

// Timeout returns how long a node may be silent after a small message before it is suspected. It is the retransmission
// timeout of TCP (RFC 6298). As in Linux, the lower bound applies to the deviation term, so that a distant node with a
// steady round trip gets the same margin as a near one.
func (h *Health) Timeout(id ring.NodeID) time.Duration {
	smoothed, deviation := h.opts.Dial.RoundTrip(id)
	return smoothed + max(MinTimeout, 4*deviation)
}

// IsProbing reports whether a node has yet to respond to a probe.
func (h *Health) IsProbing(id ring.NodeID) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	record := h.nodes[id]
	return record != nil && record.probing
}

// startProbingLocked starts the node's probe loop, unless it is already running.
func (h *Health) startProbingLocked(record *nodeRecord, firstTimeout time.Duration) {
	if record.probing || h.closed {
		return
	}
	record.probing = true
	record.probeSoon = false
	h.probes.Go(func() { h.probeLoop(record, firstTimeout) })
}

// probeLoop probes a node until it both responds and is listed by gossip, it is removed, or h is closed. A node that
// responds but is not in gossip is probed indefinitely, because gossip would not report its next failure.
func (h *Health) probeLoop(record *nodeRecord, timeout time.Duration) {
	wait := minProbeInterval
	for !h.recordProbe(record, h.sendProbe(h.ctx, record, timeout)) {
		expedited := h.waitForNextProbe(record, wait)
		if h.ctx.Err() != nil {
			return
		}
		wait = min(2*wait, maxProbeInterval)
		timeout = ProbeTimeout
		if expedited {
			wait = minProbeInterval
		}
	}
}

// waitForNextProbe sleeps for the given backoff, or only for minProbeInterval if there is a sign that the node is back,
// such as a ping from it. It reports whether there was such a sign. The minimum prevents a busy loop between two nodes
// that consider each other down, where each probe would trigger an immediate probe in return.
func (h *Health) waitForNextProbe(record *nodeRecord, wait time.Duration) (expedited bool) {
	if clock.Sleep(h.ctx, h.opts.Clock, minProbeInterval) != nil {
		return false
	}

	// Sleep for the rest of the backoff, unless expediteProbeLocked has been called or is called meanwhile.
	ctx, wake := context.WithCancel(h.ctx)
	defer wake()
	h.mu.Lock()
	record.wake = wake
	if record.probeSoon {
		wake()
	}
	h.mu.Unlock()
	_ = clock.Sleep(ctx, h.opts.Clock, wait-minProbeInterval) // an interrupted sleep is not an error

	h.mu.Lock()
	defer h.mu.Unlock()
	expedited = record.probeSoon
	record.probeSoon = false
	record.wake = nil
	return expedited
}

// recordProbe applies the result of a probe, and reports whether probing can stop.
func (h *Health) recordProbe(record *nodeRecord, failure error) (done bool) {
	h.mu.Lock()
	id := record.Peer.ID
	if h.nodes[id] != record {
		h.mu.Unlock()
		return true
	}

	usable := failure == nil && !record.isLeaving()
	if failure != nil && !record.Up {
		record.recordCauseLocked(failure)
	}
	changed := usable != record.Up
	downFor := h.opts.Clock.Now().Sub(record.Since)
	level := slog.LevelDebug // if the outage was too brief to be logged, log its end only at debug level
	if record.logged {
		level = slog.LevelInfo
	}

	switch {
	case !usable && !record.Up && downFor >= logDelay:
		h.queueDownLogLocked(record)
	case changed && usable:
		record.Up = true
		record.HasFailedStore = false
		record.Reason = ""
		record.Since = time.Time{}
		record.ChangedAt = h.opts.Clock.Now()
		record.ReturnedAt = record.ChangedAt
		record.Cause = ""
		record.Detail = ""
	case changed:
		h.markDownLocked(record, reasonProbe)
		record.recordCauseLocked(failure)
	}

	done = usable && record.InGossip
	record.probing = !done
	node := record.Node
	wasLogged := record.logged
	h.publishLocked()
	h.unlockAndLog()

	// The callbacks run without the lock, and see the new snapshot.
	if changed && usable {
		h.opts.Logger.Log(h.ctx, level, "node is up", slog.String("peer", node.Peer.Name), slog.String("peer_id", id.String()), slog.Duration("after", downFor))
		h.opts.OnUp(id)
		if wasLogged {
			h.opts.OnOutage(node)
		}
	}
	return done
}

// recordCauseLocked records why a probe failed. If the cause has changed to a mismatched secret or a rejected
// handshake, which an operator must fix, the "node is down" log line is repeated with the new cause.
func (r *nodeRecord) recordCauseLocked(failure error) {
	if remote, ok := errors.AsType[*rpc.RemoteError](failure); ok && remote.Code == CodeStoreFailed {
		r.HasFailedStore = true
	}

	before := r.Cause
	r.Cause, r.Detail = classifyProbeError(failure)
	needsOperator := r.Cause == request.CauseSecret || r.Cause == request.CauseRefused
	if r.Cause != before && needsOperator {
		r.logged = false
	}
}

// sendProbe pings the node at its last known address. Any response counts as success, including an error other than a
// failed disk. For a node that is up, so does a response to another request, behind which the ping may be queued.
func (h *Health) sendProbe(ctx context.Context, record *nodeRecord, timeout time.Duration) error {
	// Read the address under the lock, because the published health snapshot may be out of date.
	h.mu.Lock()
	target := rpc.Target{ID: record.Peer.ID, Addr: record.Peer.RPC}
	h.mu.Unlock()
	if target.Addr == "" {
		return errNoAddress
	}

	timeout = max(timeout, h.Timeout(target.ID))
	ctx, cancel := clock.WithTimeout(ctx, h.opts.Clock, timeout)
	defer cancel()
	ping := rpc.Call{Method: Ping, Class: rpc.Small, Immediate: true}
	_, err := h.opts.Dial.Call(ctx, target, ping)
	if errors.Is(err, rpc.ErrBroken) {
		// A broken connection does not prove that the node is down, so ping again on a new one.
		_, err = h.opts.Dial.Call(ctx, target, ping)
	}

	if ctx.Err() != nil && h.Up(target.ID) && h.SinceActivity(target.ID, Responded) < timeout {
		return nil
	}
	if remote := (*rpc.RemoteError)(nil); errors.As(err, &remote) && remote.Code != CodeStoreFailed {
		return nil
	}
	return err
}

var errNoAddress = errors.New("address unknown")

// DownReason returns a human-readable reason why the node is down. It prefers the result of the last probe, which is
// more recent and more specific than the failure that marked the node down.
func (n Node) DownReason() string {
	return cmp.Or(n.Detail, map[request.Cause]string{
		request.CauseStopped: "connection refused",
		request.CauseSilent:  "not responding",
		request.CauseSecret:  "it has a different secret: all nodes of a cluster need the same one",
	}[n.Cause], n.Reason)
}

func classifyProbeError(err error) (cause request.Cause, detail string) {
	switch remote := (*rpc.RemoteError)(nil); {
	case errors.Is(err, ring.ErrOtherSecret):
		return request.CauseSecret, ""
	case errors.Is(err, rpc.ErrRefused):
		return request.CauseRefused, err.Error()
	case errors.As(err, &remote): // the only error response that fails a probe is the report of a failed disk
		return request.CauseRefused, remote.Message
	case errors.Is(err, syscall.ECONNREFUSED):
		return request.CauseStopped, ""
	}
	return request.CauseSilent, ""
}

// ProbeNow probes a node synchronously and reports whether it is up. A failed probe marks it down.
func (h *Health) ProbeNow(ctx context.Context, id ring.NodeID) bool {
	h.mu.Lock()
	record := h.nodes[id]
	h.mu.Unlock()
	if record == nil {
		return id == h.opts.Self
	}

	err := h.sendProbe(ctx, record, ProbeTimeout)
	if err == nil || ctx.Err() != nil {
		return h.Up(id)
	}

	// The node may have been removed during the probe.
	h.mu.Lock()
	defer h.unlockAndLog()
	if h.nodes[id] == record {
		if record.Up {
			h.markDownLocked(record, reasonProbe)
		}
		record.Cause, record.Detail = classifyProbeError(err)
		h.publishLocked()
	}
	return false
}

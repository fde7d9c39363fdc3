package admin

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/hengedb/henge/internal/feature/diagnosis"
	"github.com/hengedb/henge/replication/internal/automanage"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// CheckSafeToStop collects the status of all members, and returns nil if this node may be switched off now.
func (op *Operator) CheckSafeToStop(ctx context.Context) error {
	view, err := op.View(ctx)
	if err != nil {
		return err
	}
	return diagnosis.CheckSafeToStop(op.diagnosisFacts(op.opts.Agent.ClusterState(), view.Nodes), op.self)
}

// stopNotice is what the status reports about AwaitSafeToStop.
type stopNotice struct {
	requestedAt time.Time
	obstacle    string // empty once the node may stop
}

// AwaitSafeToStop reports in the status that this node is about to stop, and blocks until it may. The report remains
// after a success, so that no other member relies on this one before it is drained.
func (op *Operator) AwaitSafeToStop(ctx context.Context) (err error) {
	lastPoll := op.opts.Clock.Now()
	shutdown := automanage.Shutdown{ID: op.self, RequestedAt: lastPoll.Round(0)}
	op.stopNotice.Store(&stopNotice{requestedAt: shutdown.RequestedAt, obstacle: "it is querying the other members"})
	defer func() {
		if err != nil {
			op.stopNotice.Store(nil) // the caller may keep the node running
		}
	}()

	logged := automanage.Countdown // every shutdown begins with it, so it needs no warning
	for {
		elapsed := op.timeSince(lastPoll)
		lastPoll = op.opts.Clock.Now()
		view, err := op.View(ctx)
		if err != nil {
			return fmt.Errorf("wait until the node may stop: %w", err)
		}

		wait := op.decideStop(&shutdown, view.Nodes, elapsed)
		if wait == nil {
			op.stopNotice.Store(&stopNotice{requestedAt: shutdown.RequestedAt})
			return nil
		}

		op.stopNotice.Store(&stopNotice{requestedAt: shutdown.RequestedAt, obstacle: wait.Cause})
		if wait.Reason != logged {
			logged = wait.Reason
			op.opts.Logger.Warn("delaying shutdown until the other members are ready", slog.String("reason", wait.Cause))
		}
		if err := clock.Sleep(ctx, op.opts.Clock, viewTTL); err != nil {
			return fmt.Errorf("the node is still needed (%s): %w", wait.Cause, err)
		}
	}
}

// decideStop takes both the order of the stops and their effect from one view. With two, a member that stops in between
// could appear in neither.
func (op *Operator) decideStop(shutdown *automanage.Shutdown, nodes []request.NodeView, elapsed time.Duration) *automanage.Wait {
	var members automanage.View
	if state := op.opts.Agent.ClusterState(); state != nil {
		members = op.observeMembers(state)
	}
	members.Reports = make(map[ring.NodeID]automanage.Report, len(nodes))
	for _, n := range nodes {
		if n.Status != nil {
			members.Reports[n.ID] = reportOf(n.Status)
		}
	}

	return shutdown.Decide(members, elapsed, func(gone []ring.Member) error {
		return diagnosis.CheckSafeToStopAfter(op.diagnosisFacts(members.State, nodes), op.self, func(s *request.Status) bool {
			return slices.ContainsFunc(gone, func(m ring.Member) bool { return m.ID == s.Node })
		})
	})
}

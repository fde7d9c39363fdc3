package admin

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/internal/feature/diagnosis"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/internal/automanage"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// adviceDelay is how long advice must stay the same before it is published. A node that has just started takes all
// members to be up until its first probes have failed, which takes health.ProbeTimeout.
const adviceDelay = time.Second

// joinAdvice is the latest advice about nodes that are not members.
type joinAdvice struct {
	text        string
	since       time.Time
	isPublished bool
}

// AdviseNonMembers publishes the advice of the status in the log and in the node's readiness error, if this node waits
// to become a member or any node has lost its disk. It is not safe for concurrent use.
func (op *Operator) AdviseNonMembers(ctx context.Context) {
	state := op.opts.Agent.ClusterState()
	if state == nil {
		return
	}
	strangers := op.nonMembers(state)
	isWiped := slices.ContainsFunc(strangers, func(s request.Stranger) bool { return s.State == request.StrangerEmpty })
	isWaiting := slices.ContainsFunc(strangers, func(s request.Stranger) bool { return s.ID == op.self && s.State == request.StrangerWaits })
	if state.Settings.AutoManage || !isWiped && !isWaiting {
		op.relayLeaderNotice(ctx, state)
		return
	}

	status := op.Status(ctx)
	facts := op.diagnosisFacts(state, []request.NodeView{{ID: op.self, Name: op.opts.Name, Status: &status}})
	var sentences []string
	var command string
	for _, todo := range diagnosis.MembershipAdvice(facts) {
		sentences = append(sentences, strings.TrimSpace(todo.Text+" "+todo.Command))
		command = cmp.Or(command, todo.Command)
	}
	text := humanize.EscapeUnprintable(strings.Join(sentences, " "))

	// Publish each piece of advice once, after it has settled.
	if text != op.joinAdvice.text {
		op.joinAdvice = joinAdvice{text: text, since: op.opts.Clock.Now()}
		op.opts.Gate.SetJoinAdvice("")
	}
	if text == "" || op.joinAdvice.isPublished || op.timeSince(op.joinAdvice.since) < adviceDelay {
		return
	}
	op.joinAdvice.isPublished = true
	op.opts.Gate.SetJoinAdvice(text)
	attrs := []any{slog.String("advice", text), slog.String("command", command)}
	if isWiped {
		op.opts.Logger.Warn("node lost its disk and is running with an empty one", attrs...)
	} else {
		op.opts.Logger.Warn("waiting for an operator to add this node to the cluster", attrs...)
	}
}

// A node that waits to join fetches the reason from the layout leader every noticePollInterval, or less often if the
// leader could otherwise receive more than maxNoticePollRate requests per second.
const (
	noticePollInterval = 3 * time.Second
	maxNoticePollRate  = 10
)

// relayLeaderNotice puts the layout leader's reason into the readiness error and the log, while this node waits for an
// automatic join to begin or to complete.
func (op *Operator) relayLeaderNotice(ctx context.Context, state *ring.State) {
	isEstablished := state.IsMember(op.self) && !state.IsJoining(op.self)
	if !addsNodes(state) || isEstablished || slices.Contains(state.Left, op.self) {
		op.joinAdvice = joinAdvice{}
		op.opts.Gate.SetJoinAdvice("")
		return
	}
	now := op.opts.Clock.Now()
	interval := max(noticePollInterval, time.Duration(len(op.opts.Members.Peers()))*time.Second/maxNoticePollRate)
	if now.Sub(op.joinAdvice.since).Abs() < interval {
		return
	}

	var text string
	switch status, err := op.statusOf(ctx, op.layoutLeader(state)); {
	case err != nil:
		text = "the member that adds new nodes does not respond"
	case status.AutoManage != "":
		text = humanize.EscapeUnprintable(status.AutoManage)
		if text != op.joinAdvice.text {
			op.opts.Logger.Info("waiting to join the cluster", slog.String("reason", text))
		}
	case !state.IsMember(op.self):
		text = "it is added automatically"
	}
	op.joinAdvice = joinAdvice{text: text, since: now}
	op.opts.Gate.SetJoinAdvice(text)
}

// checkJoiningNodes rejects steps that add a node in the place of a member that they do not expel. That member could
// never hand over its data, so the layout change would wait forever.
func (op *Operator) checkJoiningNodes(state *ring.State, steps []ring.Step) error {
	for _, m := range state.Members {
		if slices.ContainsFunc(steps, func(s ring.Step) bool { return s.Node == m.ID && s.Going == ring.Expelled }) {
			continue
		}
		for _, s := range steps {
			if s.Member == nil || !automanage.Displaces(ring.Settings{}, *s.Member, m, op.opts.Health.Up) {
				continue
			}
			return fmt.Errorf("%w: node %s has the name or address of member %s (id %s), for which the change would wait forever. "+
				"If that member's data volume is merely not mounted, restart it on its old directory. If its data is permanently lost, run %s",
				request.ErrUnsafe, s.Member.ID, m.Name, m.ID, diagnosis.ReplaceCommand(m.ID, s.Member.ID))
		}
	}
	return nil
}

// displacesMember reports whether p has taken the place of a member, as when a pod returns with an empty volume.
func (op *Operator) displacesMember(state *ring.State, p ring.Peer) bool {
	return slices.ContainsFunc(state.Members, func(m ring.Member) bool {
		return automanage.Displaces(state.Settings, MemberFromPeer(p), m, op.opts.Health.Up)
	})
}

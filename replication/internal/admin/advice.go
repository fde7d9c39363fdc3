package admin

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/internal/diagnosis"
	"github.com/hengedb/henge/internal/humanize"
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
	if !isWiped && !isWaiting {
		op.joinAdvice = joinAdvice{}
		if addsNodes(state) && !hasMemberNamed(state, op.opts.Name) {
			op.opts.Gate.SetJoinAdvice("it is added automatically as soon as no layout change is staged or in progress")
		}
		return
	}

	status := op.Status(ctx)
	facts := op.diagnosisFacts(state, []request.NodeView{{ID: op.self, Name: op.opts.Name, Status: &status}})
	var sentences []string
	if isWiped && state.Settings.AutoManage {
		sentences = append(sentences, "The cluster rebuilds an empty disk automatically once that is safe; henge status says when.")
	}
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

// checkJoiningNodes rejects steps that add a node in the place of a member that they do not expel. That member could
// never hand over its data, so the layout change would wait forever.
func (op *Operator) checkJoiningNodes(state *ring.State, steps []ring.Step) error {
	for _, m := range state.Members {
		if slices.ContainsFunc(steps, func(s ring.Step) bool { return s.Node == m.ID && s.Going == ring.Expelled }) {
			continue
		}
		for _, s := range steps {
			if s.Member == nil || !op.hasDisplaced(*s.Member, m) {
				continue
			}
			return fmt.Errorf("%w: node %s has the name or address of member %s (id %s), for which the change would wait forever. "+
				"If that member's data volume is merely not mounted, restart it on its old directory. If its data is permanently lost, run %s",
				request.ErrUnsafe, s.Member.ID, m.Name, m.ID, diagnosis.ReplaceCommand(m.ID, s.Member.ID))
		}
	}
	return nil
}

// displacesMember reports whether adding p would leave a layout change waiting for the member whose place it has taken,
// as when a pod returns with an empty volume and a new address. With the setting auto_manage only names matter, because
// a new pod may get the address of a dead one, for which AutoRemove ends the wait.
func (op *Operator) displacesMember(state *ring.State, p ring.Peer) bool {
	if state.Settings.AutoManage {
		return hasMemberNamed(state, p.Name)
	}
	return slices.ContainsFunc(state.Members, func(m ring.Member) bool { return op.hasDisplaced(MemberFromPeer(p), m) })
}

// hasDisplaced reports whether a joining node has taken the place of a member. If both name and address are the same,
// we need not wait for the failure detector.
func (op *Operator) hasDisplaced(joining, member ring.Member) bool {
	sameName := joining.Name == member.Name
	sameAddress := joining.RPC == member.RPC
	if op.opts.Health.Up(member.ID) {
		return sameName && sameAddress
	}
	return sameName || sameAddress
}

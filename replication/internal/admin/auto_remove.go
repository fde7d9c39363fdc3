package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// With the setting auto_manage, the layout leader expels a member that stays down while all others are healthy. An
// acknowledged write can be on any two nodes, including fallbacks, so one member is the most that may be lost. Only
// healthy time counts, because hinted handoff and anti-entropy need it to spread the writes whose second copy was on that
// member.

const (
	// minMembersAfterRemoval is the size of the smallest cluster that survives the next failure.
	minMembersAfterRemoval = 3
	// maxRemovalPollInterval is how often the members are polled while one is down, unless that would be fewer than
	// minRemovalPolls times.
	maxRemovalPollInterval = 10 * time.Second
	minRemovalPolls        = 10
	// maxRemovalPollDelay is how late a poll may be before the excess does not count as healthy time. Nothing is known
	// about a period in which this process was paused, or over which its clock has jumped.
	maxRemovalPollDelay = 2 * time.Second
)

// errStillRunning is the obstacle to a removal that restarts its countdown. The others only pause it.
var errStillRunning = errors.New("it is still running")

// removalCountdown measures for how long one member has been down while all others were healthy.
type removalCountdown struct {
	member    ring.NodeID
	downSince time.Time // identifies the outage; see health.Node.Since
	elapsed   time.Duration
	lastPoll  time.Time
	wasClean  bool // the last poll found no obstacle
}

// recordPoll adds the time since the last poll if neither poll found an obstacle.
func (c *removalCountdown) recordPoll(now time.Time, interval time.Duration, obstacle error) {
	switch {
	case errors.Is(obstacle, errStillRunning):
		c.elapsed = 0
	case obstacle == nil && c.wasClean:
		c.elapsed += max(0, min(now.Sub(c.lastPoll), interval+maxRemovalPollDelay))
	}
	c.lastPoll = now
	c.wasClean = obstacle == nil
}

// manageNotice tells the status what the setting auto_manage is about to do, or why it does nothing.
type manageNotice struct {
	text    string
	isAlarm bool // a removal is overdue
}

// removal is the expulsion of a member, possibly together with the addition of a node in its place.
type removal struct {
	gone ring.Member
	with *ring.Member
}

// isRebuild reports whether the member itself has returned, with an empty disk and therefore a new ID.
func (r removal) isRebuild() bool { return r.with != nil && r.with.Name == r.gone.Name }

// delay returns the healthy time after which the removal is due.
func (r removal) delay(s ring.Settings) time.Duration {
	if r.isRebuild() {
		return min(s.Silence(), s.RemoveAfter())
	}
	return s.RemoveAfter()
}

// String completes the sentences "n3 will be" and "n3 is not".
func (r removal) String() string {
	switch {
	case r.isRebuild():
		return "rebuilt on its empty disk"
	case r.with != nil:
		return "replaced by " + r.with.Name
	}
	return "removed"
}

// EnableAutoManage turns the setting auto_manage on, unless it has been on before, so that a restart does not override an
// operator who has turned it off. removeAfter is the value for remove_after_ms, if that is not set.
func (op *Operator) EnableAutoManage(ctx context.Context, removeAfter time.Duration) error {
	state := op.opts.Agent.ClusterState()
	if state == nil || state.WasAutoManaged || state.Format < formatlevel.AutoManage || !op.canLeadEdit(state) {
		return nil
	}

	return op.editLayout(ctx, "auto-manage", func(state *ring.State) (*ring.State, error) {
		if state.WasAutoManaged {
			return nil, nil
		}
		settings := state.Settings
		settings.AutoManage = true
		settings.RemoveAfterMillis = cmp.Or(settings.RemoveAfterMillis, removeAfter.Milliseconds())
		return state.WithSettings(settings)
	})
}

// AutoRemove advances the countdown for a member that is down, and expels that member when it ends. seen lists the
// gossip peers that may take its place; see AutoJoin. AutoRemove must be called about once a second, and not
// concurrently.
func (op *Operator) AutoRemove(ctx context.Context, seen []ring.Peer) error {
	state := op.opts.Agent.ClusterState()
	if state == nil || !state.Settings.AutoManage || op.layoutLeader(state) != op.self {
		op.countdown = removalCountdown{}
		op.manageNotice.Store(nil)
		return nil
	}

	gone, isAnyDown := op.trackOutage(state)
	if !isAnyDown {
		op.manageNotice.Store(duplicateNameNotice(state, seen))
		return nil
	}

	r := removal{gone: gone, with: findReplacement(state, gone, seen)}
	delay := r.delay(state.Settings)
	interval := min(maxRemovalPollInterval, delay/minRemovalPolls)
	if op.opts.Clock.Now().Sub(op.countdown.lastPoll).Abs() < interval {
		return nil
	}

	// Poll the members only if this node sees no obstacle itself, so that a large outage causes no extra traffic.
	obstacle := op.checkRemoval(state, r)
	if obstacle == nil {
		obstacle = op.pollMembers(ctx, state, gone)
	}
	op.countdown.recordPoll(op.opts.Clock.Now(), interval, obstacle)

	if obstacle != nil {
		op.reportObstacle(r, obstacle, op.timeSince(op.countdown.downSince) >= delay)
		return nil
	}
	if left := delay - op.countdown.elapsed; left > 0 {
		op.manageNotice.Store(&manageNotice{text: fmt.Sprintf("%s will be %s in %s, unless it returns", gone.Name, r, humanize.ApproxDuration(left))})
		return nil
	}

	if err := op.expel(ctx, state, r); err != nil {
		op.reportObstacle(r, err, true)
		return fmt.Errorf("expel %s: %w", gone.Name, err)
	}
	op.manageNotice.Store(nil)
	op.opts.Logger.Warn("member expelled automatically", slog.String("member", gone.Name), slog.String("member_id", gone.ID.String()),
		slog.Time("down_since", op.countdown.downSince), slog.String("action", r.String()))
	return nil
}

func (op *Operator) reportObstacle(r removal, obstacle error, isOverdue bool) {
	op.manageNotice.Store(&manageNotice{text: fmt.Sprintf("%s is not %s automatically, because %v", r.gone.Name, r, obstacle), isAlarm: isOverdue})
}

// trackOutage returns the member to which the countdown applies, if any is down. It restarts the countdown if that
// member has been up since the last call.
func (op *Operator) trackOutage(state *ring.State) (gone ring.Member, isAnyDown bool) {
	down := op.downMembers(state)
	if len(down) == 0 {
		op.countdown = removalCountdown{}
		return ring.Member{}, false
	}

	gone = down[0]
	if i := slices.IndexFunc(down, func(m ring.Member) bool { return m.ID == op.countdown.member }); i >= 0 {
		gone = down[i]
	}
	if since := op.opts.Health.Node(gone.ID).Since; gone.ID != op.countdown.member || !since.Equal(op.countdown.downSince) {
		op.countdown = removalCountdown{member: gone.ID, downSince: since}
	}
	return gone, true
}

// downMembers returns the members that are down and not being expelled.
func (op *Operator) downMembers(state *ring.State) []ring.Member {
	return slices.DeleteFunc(slices.Clone(state.Members), func(m ring.Member) bool { return m.Going == ring.Expelled || op.opts.Health.Up(m.ID) })
}

// findReplacement returns the node that should take a member's place, or nil. That is the latest process with its name.
// During a layout change it may also be a node with a new name, which AutoJoin cannot add until the change is complete.
func findReplacement(state *ring.State, gone ring.Member, seen []ring.Peer) *ring.Member {
	waiting := slices.DeleteFunc(slices.Clone(seen), func(p ring.Peer) bool { return !canAutoJoin(state, p) })
	slices.SortFunc(waiting, func(a, b ring.Peer) int { return cmp.Compare(b.Nonce, a.Nonce) })

	i := slices.IndexFunc(waiting, func(p ring.Peer) bool { return p.Name == gone.Name })
	if i < 0 && state.Change != nil {
		i = slices.IndexFunc(waiting, func(p ring.Peer) bool { return !hasMemberNamed(state, p.Name) })
	}
	if i < 0 {
		return nil
	}

	with := MemberFromPeer(waiting[i])
	with.Weight = gone.Weight
	with.Zone = cmp.Or(with.Zone, gone.Zone)
	return &with
}

// duplicateNameNotice explains why a node is not added although no member is down, or returns nil if there is none.
func duplicateNameNotice(state *ring.State, seen []ring.Peer) *manageNotice {
	for _, p := range seen {
		if canAutoJoin(state, p) && hasMemberNamed(state, p.Name) {
			return &manageNotice{text: fmt.Sprintf("%s at %s is not added automatically, because a member has the same name", p.Name, p.RPC)}
		}
	}
	return nil
}

// checkRemoval returns the obstacle to a removal that the cluster state and this node's failure detector show, or nil.
func (op *Operator) checkRemoval(state *ring.State, r removal) error {
	others := slices.DeleteFunc(op.downMembers(state), func(m ring.Member) bool { return m.ID == r.gone.ID })
	expelling := slices.IndexFunc(state.Members, func(m ring.Member) bool { return m.Going == ring.Expelled })

	switch known := op.opts.Health.Node(r.gone.ID); {
	case known.Up || known.InGossip:
		return errStillRunning
	case len(others) > 0:
		return fmt.Errorf("%s %s down too", ring.NamesOf(others), humanize.Plural(len(others), "is", "are"))
	case expelling >= 0:
		return fmt.Errorf("the data of %s, which was expelled, is still being copied", state.Members[expelling].Name)
	case len(withoutObsoleteSteps(state, nil).Staged) > 0:
		return errors.New("layout steps are staged")
	case state.Change != nil && (state.Change.Paused || state.Change.Reverting):
		return errors.New("an operator has paused or reverted the layout change")
	case !state.HasVoterMajority(op.opts.Health.Up):
		return errors.New("the other voters are not a majority")
	}
	return checkRedundancy(state, r)
}

// checkRedundancy returns an error if the removal would lose data, or leave too few members or zones.
func checkRedundancy(state *ring.State, r removal) error {
	isOnlyReplica := func(e ring.Entry) bool { return len(e.Serving) == 1 && e.Serving[0] == r.gone.ID }
	if state.MinReplicas() < 2 || slices.ContainsFunc(state.Layout, isOnlyReplica) {
		return errors.New("it may have the only copy of some keys")
	}

	staying := slices.DeleteFunc(remainingMembers(state.Members), func(m ring.Member) bool { return m.ID == r.gone.ID })
	if r.with != nil {
		staying = append(staying, *r.with)
	} else if needed := max(state.Replicas, minMembersAfterRemoval); len(staying) < needed {
		return fmt.Errorf("fewer than %d members would remain; start a new node", needed)
	}

	// The loss of a zone's only member looks like an outage of that zone, whose copies no other zone can replace.
	zones := make(map[string]bool)
	for _, m := range staying {
		zones[cmp.Or(m.Zone, m.ID.String())] = true
	}
	isLastOfZone := r.gone.Zone != "" && r.gone.Going == "" && !zones[r.gone.Zone]
	if isLastOfZone && len(zones) < state.Replicas && !r.isRebuild() {
		return fmt.Errorf("it is the last member in zone %s; start a new node there", r.gone.Zone)
	}
	return nil
}

// pollMembers returns an obstacle unless every other member responds, is healthy, and sees exactly gone as down.
func (op *Operator) pollMembers(ctx context.Context, state *ring.State, gone ring.Member) error {
	others := slices.DeleteFunc(slices.Clone(state.Members), func(m ring.Member) bool { return m.ID == gone.ID })
	obstacles := background.RunParallel(maxStatusConcurrency, others, func(m ring.Member) error {
		if m.ID == op.self {
			return checkWitness(new(op.Status(ctx)), gone)
		}
		view, err := op.requestStatus(ctx, m.ID, nil)
		if err != nil {
			return fmt.Errorf("%s does not respond", m.Name)
		}
		return checkWitness(view.Status, gone)
	})

	if i := slices.IndexFunc(obstacles, func(err error) bool { return errors.Is(err, errStillRunning) }); i >= 0 {
		return obstacles[i]
	}
	return cmp.Or(obstacles...)
}

// checkWitness returns the obstacle to the removal of gone that another member's status shows, or nil.
func checkWitness(s *request.Status, gone ring.Member) error {
	if !slices.ContainsFunc(s.Members, func(m request.MemberStatus) bool { return m.ID == gone.ID && m.Health != request.HealthUp }) {
		return fmt.Errorf("%w, as seen from %s", errStillRunning, s.Name)
	}
	for _, m := range s.Members {
		if m.ID != gone.ID && m.Health != request.HealthUp {
			return fmt.Errorf("%s cannot reach %s", s.Name, m.Name)
		}
	}

	switch {
	case s.Rebuilding:
		return fmt.Errorf("%s is rebuilding damaged data", s.Name)
	case s.Room != "":
		return fmt.Errorf("%s is low on disk space", s.Name)
	}
	return nil
}

// expel starts a removal, or amends the layout change in progress with it. polled is the cluster state whose members have
// confirmed it.
func (op *Operator) expel(ctx context.Context, polled *ring.State, r removal) error {
	if r.with != nil && !op.opts.Health.ProbeNow(ctx, r.with.ID) {
		return errors.New("the new node does not respond")
	}

	// An operator or another leader may have edited the cluster state since the poll.
	recheck := func(latest *ring.State) error {
		if !latest.Settings.AutoManage || r.delay(latest.Settings) > op.countdown.elapsed {
			return errors.New("the settings have just changed")
		}
		if !slices.Equal(latest.Members, polled.Members) {
			return errors.New("the members have just changed")
		}
		return op.checkRemoval(latest, r)
	}

	if polled.Change == nil {
		step := ring.Step{Verb: ring.VerbRemove, Node: r.gone.ID, Going: ring.Expelled, Member: r.with}
		if r.with != nil {
			step.Verb = ring.VerbReplace
		}
		return op.applyStep(ctx, "auto-remove", polled, step, recheck)
	}

	return op.editLayout(ctx, "auto-remove", func(latest *ring.State) (*ring.State, error) {
		if err := recheck(latest); err != nil {
			return nil, err
		}
		return latest.Amended(r.gone.ID, r.with)
	})
}

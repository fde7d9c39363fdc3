package ring

import (
	"errors"
	"fmt"
	"slices"
)

// Forced records a forced layout: after the cluster lost its Paxos majority, an operator made the surviving members
// continue without the others. This forks the history of the cluster state and starts a new Era. Every later version
// keeps the record.
type Forced struct {
	From Name   `json:"from"` // the cluster state from which the surviving members continued
	At   int64  `json:"at"`   // when the operator forced the cluster to continue, in Unix milliseconds
	By   NodeID `json:"by"`   // the node on which the operator forced the cluster to continue without its majority
	// Lost lists the members that the operator declared lost, including those of an earlier forced layout that had not
	// returned. It is sorted.
	Lost []NodeID `json:"lost"`
	// Returned lists the members of Lost that have been reinstated. Below format level 3 it is empty, and their vote
	// shows it instead.
	Returned []NodeID `json:"returned,omitempty"`

	// Earlier has one entry for each earlier time that an operator forced the cluster to continue without its Paxos
	// majority: the cluster state version from which it continued, in ascending order.
	Earlier []uint64 `json:"earlier,omitempty"`
	// Dropped lists the buckets that have been dropped since an operator first forced the cluster to continue without
	// its Paxos majority. It is sorted.
	Dropped []string `json:"dropped,omitempty"`
}

// forcedVersionGap is added to the cluster state version when an operator forces the cluster to continue without its
// lost majority. The lost members may still be running behind a network partition and deciding versions of their own.
// RPCs identify their sender's cluster state by version alone (rule R3), so the forced version must exceed any that the
// lost members can reach; otherwise they would ignore it as stale when they reconnect. The gap lasts 12 days at one
// version per second, and a rebalance takes a few hundred versions.
const forcedVersionGap = 1 << 20

// ForcedWithout returns the cluster state with which the surviving members continue after the loss of a Paxos majority.
// It starts a new Era, in which the lost members no longer vote. It fails with ErrStep unless lost lists distinct
// members and at least one voter remains. If all voters of a larger cluster are lost, the node that executes the
// command becomes the only voter until WithVoters adds others.
//
// Lost members keep their partitions until a layout change replaces or removes them. One that returns serves requests
// as usual, and may vote again after Reinstated or the next completed layout change.
//
// Every partition is marked as changed, because the lost members may still be running and may have changed its
// replicas. Requests based on the old state are therefore rejected, which makes their senders fetch the new one.
//
// The last three arguments are the node that executes the command, the Unix time in milliseconds, and the value for
// Era.Random.
func (st *State) ForcedWithout(lost []NodeID, by NodeID, at int64, random uint64) (*State, error) {
	lost = slices.Sorted(slices.Values(lost))
	if len(lost) == 0 {
		return nil, fmt.Errorf("%w: no lost nodes specified", ErrStep)
	}
	for i, id := range lost {
		if _, member := st.Member(id); !member || i > 0 && lost[i-1] == id {
			return nil, fmt.Errorf("%w: lost node %s is not a member, or is listed twice", ErrStep, id)
		}
	}

	// Members that lost their votes in an earlier forced layout, and have not returned, remain non-voters.
	allLost := slices.Clone(lost)
	if st.Forced != nil {
		allLost = append(allLost, slices.DeleteFunc(slices.Clone(st.Forced.Lost), func(id NodeID) bool { return !st.IsLost(id) || !st.IsMember(id) })...)
	}
	slices.Sort(allLost)
	allLost = slices.Compact(allLost)

	voters := slices.DeleteFunc(slices.Clone(st.Voters), func(id NodeID) bool { return slices.Contains(lost, id) })
	canVoteAlone := st.LimitsVoters() && st.IsMember(by) && !st.IsJoining(by) && !slices.Contains(allLost, by)
	if len(voters) == 0 && canVoteAlone {
		voters = []NodeID{by}
	}
	if len(voters) == 0 {
		return nil, fmt.Errorf("%w: no voter would remain", ErrStep)
	}

	return st.nextVersion(func(next *State) {
		next.Voters = voters
		next.Era = Era{Number: st.Era.Number + 1, Random: random}
		next.Version = st.Version + forcedVersionGap
		next.Forced = &Forced{From: st.Name(), At: at, By: by, Lost: allLost}
		if st.Forced != nil {
			next.Forced.Earlier = append(slices.Clone(st.Forced.Earlier), st.Forced.From.Version)
			next.Forced.Dropped = st.Forced.Dropped
		}
		for p := range next.Layout {
			next.Layout[p].Changed = next.Version
		}
	})
}

// Reinstated returns the next cluster state, in which members that were excluded from Paxos by a forced layout
// (ForcedWithout), and that have returned, vote again. Otherwise the loss of the few remaining voters would leave the
// cluster unable to change its state, even by force. If the cluster limits its voters, they only become eligible for
// WithVoters. It returns nil if none of the members was excluded, and during a layout change, whose completion
// reinstates them anyway.
//
// This cannot create two majorities for one version. Each state lists the voters for its successor, so all proposers
// agree on them, and the old voters decide this edit. The returning members vote only on later versions. The Paxos
// promises that they made while they were cut off concern other states and have no effect in this era.
func (st *State) Reinstated(back ...NodeID) (*State, error) {
	back = slices.DeleteFunc(slices.Clone(back), func(id NodeID) bool { return !st.IsLost(id) || !st.IsMember(id) })
	if st.Change != nil || len(back) == 0 {
		return nil, nil
	}
	return st.nextVersion(func(next *State) {
		next.recordReturned(back)
		if !next.LimitsVoters() {
			next.Voters = slices.Compact(slices.Sorted(slices.Values(append(next.Voters, back...))))
		}
	})
}

// MayDiscard reports whether a node may lose committed cluster changes by replacing its cluster state (the argument)
// with st, after an operator has forced the cluster to continue without its Paxos majority (ForcedWithout). The node
// loses nothing only if it has the state from which the operator continued, or a predecessor of that state.
func (st *State) MayDiscard(other Name) bool {
	if st.Forced == nil || other.IsZero() || other.Era.Number >= st.Era.Number {
		return false
	}
	from := st.Forced.From
	return other != from && (other.Era != from.Era || other.Version >= from.Version)
}

// IsLost reports whether an operator forced the cluster to continue without the member (ForcedWithout), and it has not
// been reinstated. Such a member does not vote in Paxos, and no protocol waits for it while it is down.
func (st *State) IsLost(id NodeID) bool {
	return st.Forced != nil && slices.Contains(st.Forced.Lost, id) && !slices.Contains(st.Forced.Returned, id) && !st.IsVoter(id)
}

// IsOrphaned reports whether a bucket was created by members that were cut off when an operator forced the cluster to
// continue without them. Such a bucket is absent from this state although it was never dropped. generation is the
// cluster state version that created the bucket.
func (st *State) IsOrphaned(generation uint64) bool {
	by := func(from uint64) bool { return generation > from && generation < from+forcedVersionGap }
	return st.Forced != nil && (by(st.Forced.From.Version) || slices.ContainsFunc(st.Forced.Earlier, by))
}

func (st *State) validateForced() error {
	f := st.Forced
	if f == nil {
		return nil
	}
	if f.From.Era.Number >= st.Era.Number || f.From.IsZero() || f.From.Version >= st.Version {
		return fmt.Errorf("forced from %s to era %d, version %d: want a lower era and version", f.From, st.Era.Number, st.Version)
	}
	if f.By == 0 || len(f.Lost) < 1 || len(f.Lost) > maxMembers {
		return fmt.Errorf("forced by node %s with %d lost members: want a node, and 1 to %d members", f.By, len(f.Lost), maxMembers)
	}
	for i, id := range f.Lost {
		if id == 0 || i > 0 && f.Lost[i-1] >= id {
			return errors.New("forced: lost members must be nonzero, distinct and sorted")
		}
	}
	if len(f.Earlier) > maxMembers || !slices.IsSorted(f.Earlier) || !slices.IsSorted(f.Dropped) {
		return errors.New("forced: earlier forces and dropped buckets must be sorted and within limits")
	}
	return nil
}

package ring

import "slices"

// fallbacksPerReplica is the number of fallbacks that a partition has for each of its replicas while
// Settings.LimitFallbacks applies.
const fallbacksPerReplica = 2

// LimitsFallbacks reports whether preference lists omit some members. That requires Settings.LimitFallbacks and more
// than 3N members.
func (st *State) LimitsFallbacks() bool {
	return st.Settings.LimitFallbacks && len(st.Members) > (1+fallbacksPerReplica)*st.Replicas
}

// PreferenceList returns the members that may store objects or hints of a partition: its replicas, old and new, and then
// its fallbacks. Unless LimitsFallbacks is true, these are all members. They take part in the partition's garbage
// collection (protocol rule R5).
func (st *State) PreferenceList(p Partition) []NodeID {
	e := st.Layout[p]
	list := slices.Clone(e.Serving)
	if !st.LimitsFallbacks() {
		for _, m := range st.Members {
			if !slices.Contains(e.Serving, m.ID) {
				list = append(list, m.ID)
			}
		}
		return list
	}
	for _, id := range slices.AppendSeq(slices.Concat(e.Next, e.Former), st.Fallbacks(p)) {
		if !slices.Contains(list, id) {
			list = append(list, id)
		}
	}
	return list
}

// Excludes reports whether the limit on fallbacks leaves a node out of a partition's preference list.
func (st *State) Excludes(p Partition, id NodeID) bool {
	return st.LimitsFallbacks() && !slices.Contains(st.PreferenceList(p), id)
}

// WithDrained returns the next cluster state, in which the given members are no longer in State.Draining. The caller
// must have verified that, under the cluster state with the given version, they store nothing outside their preference
// lists. WithDrained returns nil if st has another version, because the preference lists may have changed since.
func (st *State) WithDrained(version uint64, drained []NodeID) (*State, error) {
	remaining := slices.DeleteFunc(slices.Clone(st.Draining), func(id NodeID) bool { return slices.Contains(drained, id) })
	if st.Version != version || len(remaining) == len(st.Draining) {
		return nil, nil
	}
	return st.nextVersion(func(next *State) { next.Draining = remaining })
}

// updateDraining lists all members as draining if any of them may have stored data outside its preference lists under
// the preceding state: during a layout change, before the limit on fallbacks applied, or on the losing side of a forced
// layout.
func (st *State) updateDraining(prev *State) {
	switch {
	case !st.LimitsFallbacks() || st.Change != nil:
		st.Draining = nil
	case !prev.LimitsFallbacks() || prev.Change != nil || prev.Era != st.Era:
		st.Draining = make([]NodeID, len(st.Members))
		for i, m := range st.Members {
			st.Draining[i] = m.ID
		}
	}
}

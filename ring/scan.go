package ring

// rangeLevel is the format level from which replicas understand the bounds and direction of a scan. An older replica
// ignores them, and would respond to a reverse scan with its lowest keys.
const rangeLevel = 3

// CheckRangeScan returns ErrLevel, with the reason, if the cluster's format level is too low for range scans.
func (st *State) CheckRangeScan() error {
	return st.checkLevel(rangeLevel, "a scan with from, before or reverse")
}

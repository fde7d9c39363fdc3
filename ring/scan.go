package ring

import "github.com/hengedb/henge/internal/formatlevel"

// CheckRangeScan returns ErrLevel, with the reason, if the cluster's format level is too low for range scans.
func (st *State) CheckRangeScan() error {
	return st.checkLevel(formatlevel.RangeScans, "a scan with from, before or reverse")
}

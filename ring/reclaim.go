package ring

import "fmt"

// reclaimLevel is the first format level at which expired values are replaced by tombstones, and with
// Bucket.ReclaimEarly and Bucket.QuotaBytes.
const reclaimLevel = 3

// ReclaimsExpired reports whether nodes may free the space of expired values ahead of garbage collection.
func (st *State) ReclaimsExpired() bool { return st.Format >= reclaimLevel }

func (st *State) checkSpaceSettings(b Bucket) error {
	switch {
	case b.QuotaBytes < 0:
		return fmt.Errorf("quota_bytes %d: want 0 for no quota, or more", b.QuotaBytes)
	case b.QuotaBytes > 0:
		return st.checkLevel(reclaimLevel, "the bucket setting quota_bytes")
	case b.ReclaimEarly:
		return st.checkLevel(reclaimLevel, "the bucket setting reclaim_early")
	}
	return nil
}

package ring

import (
	"fmt"

	"github.com/hengedb/henge/internal/formatlevel"
)

// ReclaimsExpired reports whether nodes may free the space of expired values ahead of garbage collection.
func (st *State) ReclaimsExpired() bool { return st.Format >= formatlevel.Reclaiming }

func (st *State) checkSpaceSettings(b Bucket) error {
	switch {
	case b.QuotaBytes < 0:
		return fmt.Errorf("quota_bytes %d: want 0 for no quota, or more", b.QuotaBytes)
	case b.QuotaBytes > 0:
		return st.checkLevel(formatlevel.Reclaiming, "the bucket setting quota_bytes")
	case b.ReclaimEarly:
		return st.checkLevel(formatlevel.Reclaiming, "the bucket setting reclaim_early")
	}
	return nil
}

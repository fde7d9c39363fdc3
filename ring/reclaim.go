package ring

// reclaimLevel is the first format level at which expired values are replaced by tombstones, and with
// Bucket.ReclaimEarly.
const reclaimLevel = 3

// ReclaimsExpired reports whether nodes may free the space of expired values ahead of garbage collection.
func (d *State) ReclaimsExpired() bool { return d.Format >= reclaimLevel }

func (d *State) checkReclaimEarly(b Bucket) error {
	if !b.ReclaimEarly {
		return nil
	}
	return d.checkLevel(reclaimLevel, "the bucket setting reclaim_early")
}

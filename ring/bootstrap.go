package ring

import (
	"fmt"
	"maps"
	"slices"
)

// FirstOptions describe a new cluster.
type FirstOptions struct {
	Cluster    string // the cluster ID: 32 random hexadecimal digits
	Secret     []byte // 32 random bytes
	EraRandom  uint64
	Partitions int // number of partitions (Q), a power of two
	Replicas   int // replication factor (N)
	Members    []Member
	Settings   Settings
	Levels     map[NodeID]int // highest format level of each member; FirstLevel if missing
}

// DefaultBucket exists in every cluster.
const DefaultBucket = "default"

// First returns version 1 of the cluster state. It is deterministic, and the layout satisfies the same zone and weight
// constraints as Assign. With equal weights and enough zones, the partition counts of any two members differ by at most
// one.
func First(o FirstOptions) (*State, error) {
	d := &State{
		Format: Level, Levels: maps.Clone(o.Levels), Cluster: o.Cluster, Secret: o.Secret, Era: Era{Random: o.EraRandom}, Version: 1,
		Partitions: o.Partitions, Replicas: o.Replicas, Settings: o.Settings,
		Members: slices.Clone(o.Members),
		Buckets: []Bucket{{Name: DefaultBucket, Generation: 1, Policy: PolicySiblings}},
	}
	slices.SortFunc(d.Members, compareMembers)

	// The cluster starts at the highest format level that all of its members support.
	for _, m := range d.Members {
		d.Voters = append(d.Voters, m.ID)
		d.Format = min(d.Format, d.LevelOf(m.ID))
	}
	d.Settings.LimitFallbacks = d.Settings.LimitFallbacks && d.Format >= limitFallbacksLevel

	if err := d.validateShape(); err != nil {
		return nil, fmt.Errorf("initial cluster state: %w", err)
	}
	if d.LimitsVoters() {
		d.Voters = d.chooseVoters(func(NodeID) bool { return true }, func(NodeID) bool { return false })
	}

	n := min(o.Replicas, len(d.Members))
	assignment := newInitialAssignment(d.Members, o.Partitions, n)
	for p := range o.Partitions {
		serving := assignment.nextReplicaSet(Partition(p), n, o.Partitions-p)
		d.Layout = append(d.Layout, Entry{Serving: serving, Changed: 1})
	}
	return d.Seal()
}

// initialAssignment builds a new cluster's layout greedily, one partition at a time, always picking the member with the
// most replicas still to be assigned. That rule guarantees that every later partition can still get distinct members in
// the required number of zones.
type initialAssignment struct {
	members       []Member
	zones         []zoneGroup
	remaining     []int // replicas still to assign, by member
	zoneRemaining []int // replicas still to assign, by zone
	chosen        []bool
	tieBreaker    []uint64 // by member: a hash that orders equally good candidates for the current partition
}

func newInitialAssignment(members []Member, q, n int) *initialAssignment {
	d := &initialAssignment{members: members, zones: zonesIn(members), chosen: make([]bool, len(members)), tieBreaker: make([]uint64, len(members))}
	d.remaining, _, _ = computeShares(members, d.zones, q, n)
	for _, zone := range d.zones {
		sum := 0
		for _, i := range zone.members {
			sum += d.remaining[i]
		}
		d.zoneRemaining = append(d.zoneRemaining, sum)
	}
	return d
}

// nextReplicaSet picks the n replicas of partition p. The last argument is the number of partitions that have no
// replicas yet, including p.
func (d *initialAssignment) nextReplicaSet(p Partition, n, partitions int) []NodeID {
	clear(d.chosen)
	for i := range d.tieBreaker {
		d.tieBreaker[i] = hashReplica(p, d.members[i].ID)
	}
	ids := make([]NodeID, 0, n)
	taken := make([]bool, len(d.zones))
	for len(ids) < n {
		z := d.nextZone(taken, partitions)
		taken[z] = true
		i := d.bestMember(d.zones[z].members)
		d.chosen[i] = true
		d.remaining[i]--
		d.zoneRemaining[z]--
		ids = append(ids, d.members[i].ID)
	}
	return ids
}

// nextZone picks the zone of a partition's next replica. Among the zones that the partition does not use yet, it
// prefers the zone with the most replicas still to be assigned. If the partition already uses all zones, it picks the
// zone of the member with the most replicas still to be assigned, provided that this zone keeps one replica for each
// remaining partition.
func (d *initialAssignment) nextZone(taken []bool, partitions int) int {
	best, bestAt := -1, -1
	for z := range d.zones {
		if taken[z] {
			continue
		}
		at := d.bestMember(d.zones[z].members)
		if best < 0 || d.zoneRemaining[z] > d.zoneRemaining[best] ||
			(d.zoneRemaining[z] == d.zoneRemaining[best] && d.ranksBefore(at, bestAt)) {
			best, bestAt = z, at
		}
	}

	if best >= 0 {
		return best
	}

	// The partition has a replica in every zone already, so one zone gets another.
	for z := range d.zones {
		at := d.bestMember(d.zones[z].members)
		hasSpareReplica := at >= 0 && d.zoneRemaining[z] >= partitions
		if hasSpareReplica && (best < 0 || d.ranksBefore(at, bestAt)) {
			best, bestAt = z, at
		}
	}
	return best
}

// bestMember returns the member with the most replicas still to be assigned, among those not yet chosen for the current
// partition, or -1.
func (d *initialAssignment) bestMember(members []int) int {
	best := -1
	for _, i := range members {
		if !d.chosen[i] && (best < 0 || d.ranksBefore(i, best)) {
			best = i
		}
	}
	return best
}

// ranksBefore reports whether member i is preferred to j as a partition's next replica. Ties are broken by a hash, so
// that a member shares partitions evenly with all the others.
func (d *initialAssignment) ranksBefore(i, j int) bool {
	if d.remaining[i] != d.remaining[j] {
		return d.remaining[i] > d.remaining[j]
	}
	return d.tieBreaker[i] < d.tieBreaker[j]
}

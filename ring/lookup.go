package ring

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"slices"
)

// buildIndexes precomputes the lookup tables that requests use, such as the coordinator order of each partition.
func (st *State) buildIndexes() {
	st.buckets = make(map[string]Bucket, len(st.Buckets))
	for _, b := range st.Buckets {
		st.buckets[b.Name] = b
	}
	st.members = make(map[NodeID]Member, len(st.Members))
	for _, m := range st.Members {
		st.members[m.ID] = m
	}
	st.coordinators = coordinatorOrder(st.Layout)
}

// Member returns the member with the given ID.
func (st *State) Member(id NodeID) (Member, bool) {
	m, ok := st.members[id]
	return m, ok
}

// NameOf returns a node's name for messages, or its ID if it has no name.
func (st *State) NameOf(id NodeID) string {
	if m, ok := st.members[id]; ok && m.Name != "" {
		return m.Name
	}
	return id.String()
}

// IsMember reports whether a node is a member.
func (st *State) IsMember(id NodeID) bool {
	_, member := st.Member(id)
	return member
}

// IsExpelled reports whether a node has been, or is being, removed permanently.
func (st *State) IsExpelled(id NodeID) bool {
	return slices.Contains(st.Expelled, id) || st.members[id].Going == Expelled
}

// MajorityOf returns how many nodes of a replica set must confirm a phase of a layout change (rebalance) before the
// next phase begins (rule R4 in docs/protocol.md). That is normally a majority of the set. So that the rebalance cannot
// wait for dead nodes forever, the result is capped at the number of nodes that an operator has neither expelled nor
// forced the cluster to continue without (IsLost). If a node of the latter kind is up, its confirmation still counts.
func (st *State) MajorityOf(set []NodeID) int {
	left := 0
	for _, id := range set {
		if !st.IsExpelled(id) && !st.IsLost(id) {
			left++
		}
	}
	return min(len(set)/2+1, left)
}

// Bucket returns the bucket with the given name.
func (st *State) Bucket(name string) (Bucket, bool) {
	b, ok := st.buckets[name]
	return b, ok
}

// keyHashBytes is the length of the hash that replaces a key in logs: long enough to tell keys apart, and short enough
// to read.
const keyHashBytes = 8

// KeyHash returns the hash that stands for a key in logs and traces, as 16 hexadecimal digits. It is an HMAC under
// the cluster state's secret, so it is the same on all nodes, and a reader of logs cannot test guesses of the key.
func (st *State) KeyHash(bucket, key string) string {
	mac := hmac.New(sha256.New, st.Secret)
	// The prefix separates this HMAC from other uses of the cluster state's secret. NUL is a safe separator because
	// bucket names cannot contain it.
	mac.Write([]byte("henge key hash\x00" + bucket + "\x00" + key))
	return hex.EncodeToString(mac.Sum(nil)[:keyHashBytes])
}

package ring

import (
	"cmp"
	"errors"
	"fmt"
	"math/bits"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

// Limits on the cluster state. They bound the cost of corrupt or malicious input, and are far above what 1,000 nodes
// need.
const (
	minPartitions = 8
	maxPartitions = 1 << 16
	maxReplicas   = 64
	maxMembers    = 4096
	maxBuckets    = 10_000
	maxBucketName = 64
	secretBytes   = 32
	maxWeight     = 1000
	maxTextBytes  = 255 // for names, zones, addresses and owners; gossip encodes their length in one byte
)

var clusterID = regexp.MustCompile(`^[0-9a-f]{32}$`)

// Validate checks the invariants of the cluster state. It reports only the first violation in each section, since there
// may be very many.
func (st *State) Validate() error {
	return errors.Join(st.validateShape(), st.validateVoters(), st.validateLayout(), st.validateBuckets(), st.validateIndexes(), st.validateTokens(), st.validateExpelled(), st.validateForced())
}

// validateShape checks the parts of the cluster state that are needed to compute a partition layout.
func (st *State) validateShape() error {
	var errs []error
	bad := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }

	if st.Format < 1 || st.Version < 1 {
		bad("format %d, version %d: want 1 or more", st.Format, st.Version)
	}
	if !clusterID.MatchString(st.Cluster) || len(st.Secret) != secretBytes {
		bad("cluster id of %d bytes and secret of %d: want 32 hexadecimal digits and %d bytes", len(st.Cluster), len(st.Secret), secretBytes)
	}
	if q := st.Partitions; q < minPartitions || q > maxPartitions || bits.OnesCount(uint(q)) != 1 {
		bad("%d partitions: want a power of two from %d to %d", q, minPartitions, maxPartitions)
	}
	if len(st.Staged) > maxStaged || st.Change != nil && len(st.Change.Steps) > maxStaged {
		bad("more than %d steps are staged or in progress", maxStaged)
	}
	if len(st.Left) > maxLeft {
		bad("%d nodes that left: want at most %d", len(st.Left), maxLeft)
	}
	for _, n := range slices.Compact([]int{st.Replicas, st.requestedReplicas()}) {
		if n < 1 || n > maxReplicas {
			bad("%d replicas: want 1 to %d", n, maxReplicas)
		}
	}
	if st.Settings.TimeoutMillis < 0 || st.Settings.MaxValueBytes < 0 {
		bad("settings: timeout of %d ms and values of %d bytes: want 0 or more", st.Settings.TimeoutMillis, st.Settings.MaxValueBytes)
	}

	return errors.Join(append(errs, st.validateMembers())...)
}

func (st *State) validateMembers() error {
	if n := len(st.Members); n < 1 || n > maxMembers {
		return fmt.Errorf("%d members: want 1 to %d", n, maxMembers)
	}
	for i, m := range st.Members {
		if m.ID == 0 || (i > 0 && st.Members[i-1].ID >= m.ID) {
			return fmt.Errorf("member %s: ids must be set, distinct and sorted", m.ID)
		}
		if m.Going != "" && (st.Change == nil || m.Going != Leaves && m.Going != Expelled) {
			return fmt.Errorf("member %s has the removal mode %.20q: want %q or %q, and only during a layout change", m.ID, m.Going, Leaves, Expelled)
		}
		if err := m.Validate(); err != nil {
			return err
		}
	}
	return nil
}

// Validate checks the member's ID, weight, name, zone and addresses.
func (m Member) Validate() error {
	if m.ID == 0 {
		return errors.New("member has no id")
	}
	if m.Weight < 1 || m.Weight > maxWeight {
		return fmt.Errorf("member %s: weight %d, want 1 to %d", m.ID, m.Weight, maxWeight)
	}
	for _, text := range []string{m.Name, m.Zone, m.HTTP, m.RPC, m.Gossip} {
		if err := checkText(text); err != nil {
			return fmt.Errorf("member %s: %w", m.ID, err)
		}
	}
	return nil
}

func (st *State) validateVoters() error {
	if len(st.Voters) < 1 {
		return errors.New("no voters: want one or more")
	}
	for i, id := range st.Voters {
		if !st.hasMember(id) || (i > 0 && st.Voters[i-1] >= id) {
			return fmt.Errorf("voter %s: voters must be members, distinct and sorted", id)
		}
	}
	return nil
}

func (st *State) validateLayout() error {
	if len(st.Layout) != st.Partitions {
		return fmt.Errorf("the layout has %d rows for %d partitions", len(st.Layout), st.Partitions)
	}
	for p, e := range st.Layout {
		if len(e.Serving) < 1 {
			return fmt.Errorf("partition %d has no replicas", p)
		}
		if err := errors.Join(st.checkSet(e.Serving), st.checkSet(e.Next), st.checkSet(e.Former)); err != nil {
			return fmt.Errorf("partition %d: %w", p, err)
		}
		if err := st.checkPhase(e); err != nil {
			return fmt.Errorf("partition %d: %w", p, err)
		}
		if e.Changed > st.Version {
			return fmt.Errorf("partition %d changed in version %d, after the current version %d", p, e.Changed, st.Version)
		}
	}
	return nil
}

// checkPhase checks that a partition's entry has exactly the replica sets (serving, next, former) that its rebalance
// phase requires.
func (st *State) checkPhase(e Entry) error {
	next := false
	former := false
	switch e.Phase {
	case PhaseSteady:
	case PhaseWait, PhaseCopy, PhaseBack:
		next = true
	case PhaseSwitch, PhaseDrop:
		former = true
	default:
		return fmt.Errorf("unknown phase %.20q", e.Phase)
	}
	if (len(e.Next) > 0) != next || (len(e.Former) > 0) != former {
		return fmt.Errorf("phase %q with %d next and %d former replicas", e.Phase, len(e.Next), len(e.Former))
	}
	return nil
}

func (st *State) checkSet(ids []NodeID) error {
	if len(ids) > maxReplicas {
		return fmt.Errorf("%d replicas: want at most %d", len(ids), maxReplicas)
	}
	for i, id := range ids {
		if !st.hasMember(id) || slices.Index(ids, id) != i {
			return fmt.Errorf("replica %s: replicas must be members and distinct", id)
		}
	}
	return nil
}

func (st *State) validateBuckets() error {
	if len(st.Buckets) > maxBuckets {
		return fmt.Errorf("%d buckets: want at most %d", len(st.Buckets), maxBuckets)
	}

	for i, b := range st.Buckets {
		if err := CheckBucketName(b.Name); err != nil {
			return err
		}
		if i > 0 && st.Buckets[i-1].Name >= b.Name {
			return fmt.Errorf("bucket %q: names must be distinct and sorted", b.Name)
		}
		if err := CheckPolicy(b.Policy); err != nil {
			return fmt.Errorf("bucket %q: %w", b.Name, err)
		}
		if b.Generation < 1 || b.Generation > st.Version {
			return fmt.Errorf("bucket %q: generation %d, want 1 to %d", b.Name, b.Generation, st.Version)
		}
		if err := checkText(b.Owner); err != nil {
			return fmt.Errorf("bucket %q: owner: %w", b.Name, err)
		}
		if b.TTLMillis != 0 && (b.TTLMillis < MinTTL.Milliseconds() || b.TTLMillis > MaxTTL.Milliseconds()) {
			return fmt.Errorf("bucket %q: a TTL of %d ms, want %s to %s, or none", b.Name, b.TTLMillis, MinTTL, MaxTTL)
		}
	}
	return nil
}

func (st *State) validateExpelled() error {
	for i, id := range st.Expelled {
		if id == 0 || st.hasMember(id) || (i > 0 && st.Expelled[i-1] >= id) {
			return fmt.Errorf("expelled node %s: expelled nodes must be non-members, distinct and sorted", id)
		}
	}
	return nil
}

// hasMember is IsMember for a state that has no lookup tables yet.
func (st *State) hasMember(id NodeID) bool {
	_, ok := slices.BinarySearchFunc(st.Members, id, func(m Member, id NodeID) int { return cmp.Compare(m.ID, id) })
	return ok
}

// checkText rejects strings that would not survive a round trip through JSON or gossip.
func checkText(s string) error {
	if len(s) > maxTextBytes || !utf8.ValidString(s) {
		return fmt.Errorf("%.40q has %d bytes: want at most %d, in UTF-8", s, len(s), maxTextBytes)
	}
	return nil
}

// The conflict policies of a bucket.
const (
	PolicySiblings = "siblings" // concurrent versions are kept until a write that has seen them replaces them
	PolicyLWW      = "lww"      // last write wins
	PolicyMerge    = "merge"    // values are JSON CRDTs, merged field by field
)

// CheckPolicy returns an error if policy is not a conflict policy.
func CheckPolicy(policy string) error {
	if policy != PolicySiblings && policy != PolicyLWW && policy != PolicyMerge {
		return fmt.Errorf("policy %.20q: want %s, %s or %s", policy, PolicySiblings, PolicyLWW, PolicyMerge)
	}
	return nil
}

// CheckBucketName returns an error if a name is not valid for a bucket. A valid name has 1 to 64 characters of a-z,
// 0-9, '.', '_' and '-', and begins with a letter or digit. It may also contain one '~'; see HasPartitionKeys.
func CheckBucketName(name string) error { return checkName("bucket", name, 1) }

// CheckTokenName is CheckBucketName for token names, which have the same form, but no '~'.
func CheckTokenName(name string) error { return checkName("token", name, 0) }

// nameLetters are the characters allowed in bucket and token names.
const nameLetters = "abcdefghijklmnopqrstuvwxyz0123456789._-"

func checkName(kind, name string, maxMarkers int) error {
	if n := len(name); n < 1 || n > maxBucketName {
		return fmt.Errorf("%s name of %d bytes: want 1 to %d", kind, n, maxBucketName)
	}

	letters := strings.Replace(name, partitionKeyMarker, "", maxMarkers)
	if strings.Trim(letters, nameLetters) != "" || strings.ContainsRune("._-~", rune(name[0])) {
		return fmt.Errorf("%s name %q: want a-z, 0-9, '.', '_', '-', beginning with a letter or digit", kind, name)
	}
	return nil
}

package records

import (
	"hash/maphash"
	"math"
	"sync/atomic"
	"time"
)

// Tally holds the live counters of an import. It is safe for concurrent use.
type Tally struct {
	Started time.Time
	records atomic.Int64 // records read, whether valid or not
	acked   atomic.Int64
	failed  atomic.Int64 // valid records that could not be stored
	bad     atomic.Int64 // malformed records
	expired atomic.Int64 // records skipped because they had already expired
	never   atomic.Int64 // records whose expiry field means that they never expire
	kept    atomic.Int64 // records skipped because the key already had a value
	retried atomic.Int64 // number of retried put attempts
	waiting atomic.Int64 // records currently waiting for a retry

	unresolved atomic.Int64
}

// Counts is a snapshot of a Tally.
type Counts struct {
	Records int64         `json:"records"`
	Acked   int64         `json:"acknowledged"`
	Failed  int64         `json:"failed"`
	Bad     int64         `json:"bad"`
	Expired int64         `json:"expired"`
	Never   int64         `json:"never_expire,omitempty"`
	Kept    int64         `json:"kept,omitempty"`
	Retried int64         `json:"retries"`
	Waiting int64         `json:"-"`
	Elapsed time.Duration `json:"elapsed_ns"`

	Unresolved int64 `json:"unresolved_siblings,omitempty"` // failed records whose siblings the bucket cannot keep
}

// Counts returns a snapshot of the counters.
func (t *Tally) Counts() Counts {
	return Counts{
		Records: t.records.Load(), Acked: t.acked.Load(), Failed: t.failed.Load(), Bad: t.bad.Load(), Expired: t.expired.Load(), Kept: t.kept.Load(),
		Never: t.never.Load(), Unresolved: t.unresolved.Load(), Retried: t.retried.Load(), Waiting: t.waiting.Load(), Elapsed: time.Since(t.Started),
	}
}

// Done returns the number of records whose outcome is known.
func (c Counts) Done() int64 { return c.Acked + c.Failed + c.Bad + c.Expired + c.Kept }

// Rate returns the acknowledged records per second.
func (c Counts) Rate() float64 {
	if c.Elapsed <= 0 {
		return 0
	}
	return float64(c.Acked) / c.Elapsed.Seconds()
}

// MaxTrackedKeys is the maximum number of keys that a KeyCounter tracks. Each costs up to 28 bytes of memory.
const MaxTrackedKeys = 4_000_000

// maxReportedRepeats limits the length of KeyCounter.Examples.
const maxReportedRepeats = 5

// KeyCounter counts the distinct keys of an input and the duplicates, which overwrite an earlier record. Read it only
// after Import has returned. Only the first MaxTrackedKeys keys are tracked; duplicates of later keys count as
// distinct.
type KeyCounter struct {
	Distinct int64    // number of distinct keys
	Repeats  int64    // number of records with a duplicate key
	Examples []Repeat // the first few duplicates

	lines map[[2]uint32]uint32 // first line by key hash; [2]uint32 avoids the padding of a uint64 key
	seed  maphash.Seed
}

// Repeat describes a record whose key occurred earlier in the input.
type Repeat struct {
	Key   string `json:"key"`
	First int    `json:"first_line"` // line of the first occurrence
	Line  int    `json:"line"`
}

// Exact reports whether every key was tracked, so that the counts are exact.
func (k *KeyCounter) Exact() bool { return k.Distinct <= MaxTrackedKeys }

func (k *KeyCounter) add(r Record) {
	if k == nil {
		return
	}
	if k.lines == nil {
		k.lines = make(map[[2]uint32]uint32)
		k.seed = maphash.MakeSeed()
	}

	sum := maphash.String(k.seed, r.Key)
	hash := [2]uint32{uint32(sum >> 32), uint32(sum)}
	first, repeated := k.lines[hash]
	if !repeated {
		k.Distinct++
		if k.Distinct <= MaxTrackedKeys {
			k.lines[hash] = uint32(min(int64(r.Line), math.MaxUint32))
		}
		return
	}

	k.Repeats++
	if len(k.Examples) < maxReportedRepeats {
		k.Examples = append(k.Examples, Repeat{Key: r.Key, First: int(first), Line: r.Line})
	}
}

package loadgen

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"
)

// Target is the store under test. It may retain the values passed to it but must not modify them.
type Target interface {
	Get(ctx context.Context, key string) error
	Put(ctx context.Context, key string, value []byte) error
}

// Modifier is implemented by targets that support read-modify-write. Workloads with Modify operations require it.
type Modifier interface {
	Modify(ctx context.Context, key string, value []byte) error
}

// Load configures a run.
type Load struct {
	Workload Workload
	Keys     int // number of existing keys or, for an insert-only workload, of keys to insert
	Size     int // value size in bytes; values are random, so they do not compress
	Clients  int // concurrent requests; the maximum in an open loop
	WarmUp   time.Duration
	Duration time.Duration // excludes the warm-up; 0 runs an insert-only workload to completion
	Rate     float64       // requests per second of an open loop; 0 selects a closed loop
	Seed     uint64
	// PreciseTimers paces an open loop with the operating system's timers where possible. The Go runtime's add about a
	// millisecond to every latency, but only they work in virtual time.
	PreciseTimers bool

	Processes []Process          // processes whose CPU and memory use is measured
	Kind      func(error) string // classifies errors; if nil, all count as "error"
	Progress  func(Sample)       // called with every sample, also during the warm-up; optional
	// Observe, if set, is called after each request that is not part of the warm-up. due is the request's scheduled time,
	// counted from the end of the warm-up. Observe must be safe for concurrent use.
	Observe func(op Op, due, latency time.Duration, err error)
}

// MaxSize is the largest supported value size.
const MaxSize = blockBytes / 2

// Validate reports all invalid settings in one error.
func (l Load) Validate() error {
	problems := []error{l.Workload.Validate()}
	for _, at := range []struct {
		name string
		n    int
	}{{"clients", l.Clients}, {"keys", l.Keys}} {
		if at.n < 1 {
			problems = append(problems, fmt.Errorf("%d %s: want at least 1", at.n, at.name))
		}
	}
	if l.Size < 0 || l.Size > MaxSize {
		problems = append(problems, fmt.Errorf("values of %d bytes: want 0 to %d", l.Size, MaxSize))
	}

	if l.Duration < 0 || l.Duration == 0 && !l.Workload.Fills() {
		problems = append(problems, fmt.Errorf("invalid duration %s: want more than 0", l.Duration))
	}
	if l.WarmUp > 0 && l.Workload.Fills() {
		problems = append(problems, errors.New("a workload that inserts each key once cannot have a warm-up"))
	}
	if l.WarmUp < 0 {
		problems = append(problems, fmt.Errorf("invalid warm-up %s: want 0 or more", l.WarmUp))
	}

	if l.Rate < 0 || l.Rate > maxRate {
		problems = append(problems, fmt.Errorf("invalid rate %g per second: want 0 (closed loop) to %g", l.Rate, float64(maxRate)))
	}
	return errors.Join(problems...)
}

// maxRate exceeds what one process can send and keeps requests at least a microsecond apart.
const maxRate = 1e6

func (l *Load) errorKind(err error) string {
	if l.Kind == nil {
		return "error"
	}
	return l.Kind(err)
}

// newRNG returns the deterministic random source of client i in a phase: 0 for Fill, 1 for Run.
func (l *Load) newRNG(i, phase int) *rand.Rand {
	return rand.New(rand.NewPCG(l.Seed, uint64(i)<<1|uint64(phase)))
}

// blockBytes is the maximum size of a valueSource block: twice the largest value that the measured stores accept.
const blockBytes = 32 << 20

// valueSource produces values as slices of one random block.
type valueSource struct{ block []byte }

// newValueSource generates a block of about 2,000 times the value size, capped at blockBytes. Only about one pair of
// values in a thousand overlaps, so the store's compression gains almost nothing, and producing a value costs no CPU.
func newValueSource(seed uint64, size int) valueSource {
	n := min(blockBytes, 1<<20+size<<11)
	source := rand.NewPCG(seed, 0x76616c756573)
	block := make([]byte, 0, n+8)
	for len(block) < n {
		word := source.Uint64()
		block = append(block, byte(word), byte(word>>8), byte(word>>16), byte(word>>24), byte(word>>32), byte(word>>40), byte(word>>48), byte(word>>56))
	}
	return valueSource{block[:n]}
}

// randomSlice returns a value of n bytes. Callers must not modify it.
func (v valueSource) randomSlice(rng *rand.Rand, n int) []byte {
	at := rng.IntN(len(v.block) - n + 1)
	return v.block[at : at+n : at+n]
}

// Package draw makes the random choices of a run, reproducibly from its seed.
package draw

import (
	"math/rand/v2"
	"time"

	"github.com/hengedb/henge/ring"
)

// NewRand returns the generator for one purpose in a run.
func NewRand(seed uint64, purpose string) *rand.Rand {
	return rand.New(rand.NewPCG(seed*0x9e3779b97f4a7c15, uint64(ring.PositionOf("", purpose))))
}

// Pick returns one of the choices.
func Pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// Between returns a duration in [low, high). Its nanoseconds are random too, so that events do not share an instant.
func Between(r *rand.Rand, low, high time.Duration) time.Duration {
	return low + time.Duration(r.Int64N(int64(high-low)))
}

// PacketLoss returns the loss probability of a slow link, which is at most 0.3. It is zero for a third of the links,
// because availability is checked only without loss.
func PacketLoss(r *rand.Rand) float64 { return max(0, 0.45*r.Float64()-0.15) }

package features

import (
	"errors"
	"math"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/draw"
)

// Races is the name of the feature whose conditional writes compete for one version.
const Races = "races"

const racersPerVersion = 3

// raceForKey races to create a new key, and then to replace or delete its value.
func raceForKey(c *session) {
	c.key = c.newKey(RacePrefix)
	c.race(henge.WriteOptions{IfNoneMatch: "*"})
	if value, err := c.Get(c.ctx, c.key, henge.ReadOptions{}); err == nil {
		c.race(henge.WriteOptions{IfMatch: value.ETag})
	}
}

// race sends writes with one condition through different nodes. Most start within 20 ms, and some long after the others.
// Retries must not turn a loser into a second winner, even if the key has been overwritten since.
func (c *session) race(condition henge.WriteOptions) {
	var racers sync.WaitGroup
	defer racers.Wait()

	members, first := c.cluster.Members(), c.r.IntN(math.MaxInt16)
	for i := range racersPerVersion {
		racer := c.newSession(rand.New(rand.NewPCG(c.r.Uint64(), 0)), c.feature, members[(first+i)%len(members)], c.bucket, c.key)
		racer.maxAttempts = 4
		racer.reads[c.key] = c.reads[c.key]

		delay := draw.Between(c.r, 0, time.Duration(draw.Pick(c.r, 1, 20, 20, 20, 500))*time.Millisecond)
		racers.Go(func() {
			racer.pause(delay)
			if condition.IfMatch != "" && c.proxy != nil && c.isLinearizable(c.bucket) {
				racer.route, racer.proxy = c.route, new(*c.proxy)
				putWithDerivedCondition(racer)
				return
			}
			if condition.IfMatch != "" && racer.r.IntN(5) == 0 {
				_, _ = racer.Delete(c.ctx, c.key, condition)
				return
			}

			began := c.Now()
			_, err := racer.Put(c.ctx, c.key, racer.newValue(), condition)
			if errors.Is(err, henge.ErrPrecondition) && henge.OutcomeOf(err) != henge.None && !c.isLinearizable(c.bucket) {
				c.AddAnomaly("one winner", racer.last, "a failed precondition has the outcome unknown: %v", err)
			}
			mayHaveStoredLoser := c.Now()-began > slowWrite
			if err == nil && c.Enabled[Sequences] && (mayHaveStoredLoser || racer.r.IntN(3) == 0) {
				overwriteKey(racer)
			}
		})
	}
}

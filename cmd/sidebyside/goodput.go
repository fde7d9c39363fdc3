package main

import (
	"context"
	"errors"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// goodputDeadline is shorter than the default overload, so that the backlog of a system begins to expire during it.
const goodputDeadline = 5 * time.Second

// overload is an open loop at a multiple of a system's capacity.
type overload struct {
	factor  float64
	seconds float64
}

// run measures the capacity with the closed loop l, and then the rate of requests that succeed during the overload.
func (o overload) run(ctx context.Context, c *cluster, l load) (measurement, error) {
	capacity, err := runOwnClient(ctx, c, l)
	if err != nil {
		return measurement{}, err
	}
	if capacity.Rate == 0 {
		return measurement{}, errors.New("measure the capacity: no request succeeded: " + capacity.Failure)
	}
	if _, err := waitIdle(ctx, c.nodePIDs(), idleInterval); err != nil {
		return measurement{}, err
	}

	t, err := l.openClient(ctx, c)
	if err != nil {
		return measurement{}, err
	}
	loop := toOpenLoop(l.Load, o.factor*capacity.Rate, toDuration(o.seconds), goodputDeadline)
	r, err := c.runLoad(ctx, timeoutTarget{t, goodputDeadline}, loop)

	p := newMeasurement(r)
	p.Offered = loop.Rate
	p.Rate = rateUntil(r.Samples, o.seconds)
	return p, errors.Join(err, t.Close())
}

// rateUntil returns the rate of successes in the first seconds of a run. It leaves out the backlog that a system serves
// after the load has ended.
func rateUntil(samples []loadgen.Sample, seconds float64) float64 {
	var successes, from float64
	for _, sample := range samples {
		to := min(sample.At, seconds)
		successes += sample.Rate * (to - from)
		from = to
	}
	return successes / seconds
}

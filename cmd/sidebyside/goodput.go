package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
	"github.com/hengedb/henge/internal/chart"
)

// loadFactors are the offered loads of -goodput, as multiples of a system's closed-loop rate of puts.
var loadFactors = []float64{2, 4}

// goodputDeadline is shorter than the default round, so that the backlog of an overloaded system begins to expire in it.
const goodputDeadline = 5 * time.Second

func loadFactorName(factor float64) string {
	return fmt.Sprintf("puts at %g times the capacity", factor)
}

// measureGoodput offers puts at each of loadFactors to an idle cluster, and records how many per second succeed.
func (b *benchmark) measureGoodput(ctx context.Context, c *cluster, round int) error {
	path := c.sys.accessPaths[0]
	capacity := b.measuredRate(path.name, puts, b.maxClients(), round)

	for _, factor := range loadFactors {
		if _, err := waitIdle(ctx, c.nodePIDs(), idleInterval); err != nil {
			return err
		}
		t, err := path.open(ctx, c.config)
		if err != nil {
			return err
		}

		l := b.newOpenLoad(puts, factor*capacity, goodputDeadline)
		l.Processes = c.processes()
		r, err := loadgen.Run(ctx, timeoutTarget{t, goodputDeadline}, l)
		if err := errors.Join(err, context.Cause(ctx), t.Close()); err != nil {
			return err
		}

		p := newMeasurement(r)
		p.System = path.name
		p.Load = loadFactorName(factor)
		p.Round = round + 1
		p.Offered = l.Rate
		p.Rate = rateUntil(r.Samples, b.seconds)
		b.goodputs = append(b.goodputs, p)
		b.logf("round %d, %s, %s: %.0f of %.0f/s, %d failed %s", p.Round, p.System, p.Load, p.Rate, p.Offered, p.Failed, p.Failure)
	}
	return nil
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

func (b *benchmark) goodputRows() []medianRow {
	var names []string
	for _, factor := range loadFactors {
		names = append(names, loadFactorName(factor))
	}
	return medianRows(b.goodputs, names, []int{0})
}

func formatGoodput(rows []medianRow) string {
	caption := fmt.Sprintf("\nGoodput: an open loop in which every put has a deadline of %s:\n\n", goodputDeadline)
	return caption + formatTable([]string{"system", "load", "offered/s", "succeeded/s"}, rows, func(r medianRow) []string {
		return []string{r.System, r.Load, formatFigure(r.Offered), formatFigure(r.Rate)}
	})
}

// goodputChart plots each system's successful puts against the offered load. A series begins at the system's capacity,
// because a closed loop offers only what succeeds.
func (b *benchmark) goodputChart() chart.Chart {
	rows := medianRows(b.points, []string{puts.Name}, []int{b.maxClients()})
	for i := range rows {
		rows[i].Offered = rows[i].Rate
	}
	rows = append(rows, b.goodputRows()...)

	c := chart.Chart{Title: "Successful puts per second", XLabel: "offered load, puts per second", X: chart.Amount, Y: chart.Amount}
	for _, path := range allAccessPaths() {
		series := chart.Series{Name: path.name}
		for _, r := range rows {
			if r.System == path.name {
				series.Points = append(series.Points, chart.Point{X: r.Offered, Y: r.Rate})
			}
		}

		if len(series.Points) > 0 {
			c.Series = append(c.Series, series)
		}
	}
	return c
}

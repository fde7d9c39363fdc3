package admin

import (
	"fmt"
	"log/slog"

	"github.com/hengedb/henge/replication/internal/background"
	"github.com/hengedb/henge/replication/request"
)

const mib = 1 << 20

// GovernorStatus returns this node's bandwidth budget for background work and its current use.
func (op *Operator) GovernorStatus() request.Governor {
	s := op.opts.Governor.Stats()
	status := request.Governor{MiBps: s.Budget / mib, Own: s.Overridden, Factor: s.Factor, Cut: s.Throttled, Classes: s.Classes}
	for v := range s.Baseline {
		status.Requests = append(status.Requests, request.GovernedRequest{
			Verb: background.Op(v).String(), Normal: s.Baseline[v], Recent: s.Recent[v],
		})
	}
	return status
}

// Govern pauses or resumes classes of background work on this node and sets their budget. The change takes effect
// immediately and lasts until the node restarts. If it returns request.ErrBadValue, nothing has changed.
func (op *Operator) Govern(g request.Govern) (request.Governor, error) {
	pause, err := parseClasses(g.Pause)
	if err != nil {
		return request.Governor{}, err
	}
	resume, err := parseClasses(g.Resume)
	if err != nil {
		return request.Governor{}, err
	}
	if g.MiBps != nil && *g.MiBps < 0 {
		return request.Governor{}, fmt.Errorf("%w: mibps %d: want 0 or more", request.ErrBadValue, *g.MiBps)
	}
	op.opts.Governor.Pause(pause...)
	op.opts.Governor.Resume(resume...)
	if g.MiBps != nil {
		op.opts.Governor.SetBudget(float64(*g.MiBps) * mib)
	}
	op.opts.Logger.Info("background work limits changed", slog.Any("pause", g.Pause), slog.Any("resume", g.Resume), slog.Bool("budget", g.MiBps != nil))
	return op.GovernorStatus(), nil
}

func parseClasses(names []string) ([]background.Class, error) {
	var classes []background.Class
	for _, name := range names {
		class, err := background.ParseClass(name)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", request.ErrBadValue, err)
		}
		classes = append(classes, class)
	}
	return classes, nil
}

package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// metaCrashes names the meta record that lists the times of the node's latest starts after an unclean shutdown.
const metaCrashes = "crashes"

// maxRecordedCrashes bounds that record if a node crashes in a tight loop.
const maxRecordedCrashes = 1000

// loadCrashes reads the record of recent crashes, and extends it if the previous run was one.
func (op *Operator) loadCrashes(ctx context.Context) error {
	var crashes []time.Time
	raw, err := op.opts.Store.Meta.Read(metaCrashes)
	if err == nil && raw != nil {
		err = json.Unmarshal(raw, &crashes)
	}
	if crashes = op.onlyRecent(crashes); err == nil && op.opts.Store.Unclean() && !op.opts.ExpectsCrashes {
		crashes = append(crashes[max(0, len(crashes)-maxRecordedCrashes+1):], op.opts.Clock.Now())
		if raw, err = json.Marshal(crashes); err == nil {
			err = op.opts.Store.Meta.Save(ctx, metaCrashes, raw)
		}
	}
	op.crashes.Store(&crashes)
	if err != nil {
		return fmt.Errorf("update the record of crashes: %w", err)
	}
	return nil
}

// recentCrashes counts the starts after an unclean shutdown within request.CrashWindow.
func (op *Operator) recentCrashes() int {
	if crashes := op.crashes.Load(); crashes != nil {
		return len(op.onlyRecent(*crashes))
	}
	return 0
}

func (op *Operator) onlyRecent(times []time.Time) []time.Time {
	now := op.opts.Clock.Now()
	return slices.DeleteFunc(slices.Clone(times), func(t time.Time) bool { return now.Sub(t).Abs() > request.CrashWindow })
}

package main

import (
	"context"
	"fmt"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/records"
	"github.com/hengedb/henge/internal/claimstate"
)

// withClaimsHeld calls write, which imports records into the bucket of t, under a claimstate.Hold.
func withClaimsHeld(ctx context.Context, t *bucketTarget, tally *records.Tally, report func(string), write func() error) error {
	c, err := t.connect()
	if err != nil {
		return err
	}
	release, err := claimstate.Hold(ctx, claimstate.HoldOptions{
		Targets: []string{t.bucket},
		Buckets: c.Buckets,
		Open:    func(name string) claimstate.Bucket { return c.Bucket(name) },
		Warn:    func(text string) { report("warning: " + text) },
	})
	if err != nil {
		return err
	}

	// An import that has failed, or has stored nothing, already reports the more useful cause.
	err = write()
	if releaseErr := release(); releaseErr != nil && err == nil && tally.Counts().Acked > 0 {
		return exit.With(exit.Incomplete, fmt.Errorf("the records are stored, but %w", releaseErr))
	}
	return err
}

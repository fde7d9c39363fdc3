package main

import (
	"context"
	"fmt"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/records"
	"github.com/hengedb/henge/internal/feature/claimstate"
)

const ignoreClaimsHelp = "write to a linearizable bucket even if the token cannot read and write a bucket that may have its claims of kv.Unique"

// withClaimsHeld calls write, which imports records into the bucket of f and passes their keys to written, under a
// claimstate.Hold.
func withClaimsHeld(ctx context.Context, f *importFlags, tally *records.Tally, write func(written func(key string)) error) error {
	c, err := f.connect()
	if err != nil {
		return err
	}

	var writes claimstate.Writes
	release, err := claimstate.Hold(ctx, claimstate.HoldOptions{
		Targets: []string{f.bucket},
		Buckets: c.Buckets,
		Open:    func(name string) claimstate.Bucket { return c.Bucket(name) },
		Claims:  c.Claims,
		Writes:  &writes,

		IgnoreForbidden: f.ignoreClaims,
	})
	if err != nil {
		return err
	}

	// An import that has failed, or has stored nothing, already reports the more useful cause.
	err = write(func(key string) { writes.Add(f.bucket, key) })
	if releaseErr := release(); releaseErr != nil && err == nil && tally.Counts().Acked > 0 {
		return exit.With(exit.Incomplete, fmt.Errorf("the records are stored, but %w", releaseErr))
	}
	return err
}

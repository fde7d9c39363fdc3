package main

import (
	"errors"
	"io"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/internal/output"
	"github.com/hengedb/henge/replication/request"
)

func (a *app) explainCommand() *cobra.Command {
	var f bucketTarget
	cmd := &cobra.Command{
		Use:   "explain KEY",
		Short: "Show a key's replicas and the versions that each one stores",
		Long: `Shows a key's preference list, the versions and hints that each of those nodes stores, and
what a read with each value of R would return now. On a terminal, it also shows the value as
one replica has it, and leaves out node IDs, dots and digests.`,
		Args: exactArgs("a key"),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := f.connect()
			if err != nil {
				return err
			}
			e, err := c.Explain(cmd.Context(), f.bucket, args[0])
			if err != nil {
				return asReadError(wrapError("explain", output.Key(args[0]), err))
			}

			return a.printer().Result(wire.ExplanationOf(e), func(w io.Writer) error {
				if !isTerminal(a.std.out) {
					return output.Explanation(w, e)
				}
				// With a larger quorum, read repair would erase the differences that the user is investigating.
				value, err := c.Bucket(f.bucket).Get(cmd.Context(), args[0], request.ReadOptions{R: 1})
				if err != nil && !errors.Is(err, request.ErrNotFound) {
					a.notef("cannot read the value: %v", err)
				}
				return output.CompactExplanation(w, e, value.Siblings)
			})
		},
	}

	f.addFlags(cmd, "bucket of the key")
	return cmd
}

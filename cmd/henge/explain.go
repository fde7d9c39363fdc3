package main

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/internal/output"
)

func (a *app) explainCommand() *cobra.Command {
	var f bucketTarget
	cmd := &cobra.Command{
		Use:   "explain KEY",
		Short: "Show a key's replicas and the versions that each one stores",
		Long: `Shows what a key holds, which replicas are behind and what they hold instead, and which reads
would be stale. It then lists the key's preference list, and the versions and hints that each of
those nodes stores. It repairs nothing. On a terminal, it shows the values or a document's fields
instead of node IDs, dots and digests.`,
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
				return output.CompactExplanation(w, e)
			})
		},
	}

	f.addFlags(cmd, "bucket of the key")
	return cmd
}

package main

import (
	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/henge/internal/output"
)

func (a *app) topCommand() *cobra.Command {
	return new(clusterFlags).withClient(&cobra.Command{
		Use:   "top",
		Short: "Show the busiest keys, tokens and client addresses",
		Long: `Samples the requests of all nodes for two seconds, and shows the ten busiest keys, tokens and
client addresses. It requires the admin right.

Keys count reads and writes through every API. Tokens and addresses count HTTP requests for
data, batch items and Redis commands, including denied ones. Embedded calls have neither,
and clients behind a proxy share its address. Rates can be too low by about 1% of all traffic.`,
		Example: "  henge top",
		Args:    noArgs,
	}, fetchAndPrint(a, "top", (*client.Client).Top, output.Top))
}

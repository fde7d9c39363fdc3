package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/client"
)

func (a *app) upgradeCommand() *cobra.Command {
	return withCommands(&cobra.Command{Use: "upgrade", Short: "Finalize an upgrade to a new release"}, a.upgradeFinalize())
}

func (a *app) upgradeFinalize() *cobra.Command {
	var f clusterFlags
	return f.withClient(&cobra.Command{
		Use:   "finalize",
		Short: "Raise the format level now, after which the upgrade cannot be rolled back",
		Long: `The cluster's format level rises by itself a day after its last member was upgraded, and
until then you can roll back. This command raises the level at once, and removes the
setting hold_level. The previous release can then no longer be started.

It fails while a member has not been upgraded, and does nothing if the level has risen.`,
		Example: `  henge upgrade finalize`,
		Args:    noArgs,
	}, func(ctx context.Context, c *client.Client, _ []string) error {
		a.printNotice("cluster", f.describeURLs()) // the command line may not show it
		if err := c.FinalizeUpgrade(ctx); err != nil {
			return fmt.Errorf("upgrade finalize: %w", err)
		}
		return a.printDecision("the upgrade is final")
	})
}

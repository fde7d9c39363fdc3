//go:build !linux

package cli

import (
	"errors"

	"github.com/spf13/cobra"
)

var errNeedsLinux = errors.New("injecting faults into real processes requires Linux; jepsen/lab simulates the same faults on any platform")

// processCommands returns placeholders for the commands that run real processes, which require Linux.
func (*app) processCommands() (list []*cobra.Command) {
	for _, use := range []string{"doctor", "run", "drill", "steady"} {
		list = append(list, &cobra.Command{Use: use, Short: "Needs Linux", RunE: func(*cobra.Command, []string) error { return errNeedsLinux }})
	}
	return list
}

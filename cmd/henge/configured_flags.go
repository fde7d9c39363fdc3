package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hengedb/henge/cmd/henge/internal/config"
	"github.com/hengedb/henge/internal/humanize"
)

// noteConfiguredFlags prints a note for each flag that affects data and comes from the environment or the configuration
// file. A variable that was exported for one command applies to all that have such a flag: HENGE_BUCKET also narrows a
// backup, and HENGE_TTL gives a bucket a default TTL. The flags keep their effect, because scripts may rely on it.
func (a *app) noteConfiguredFlags(cmd *cobra.Command) {
	group := strings.Fields(cmd.CommandPath())[1]
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		source := config.Source(f)
		if source == "" || !affectsData(group, f.Name) {
			return
		}

		value := f.Value.String()
		if list, ok := f.Value.(pflag.SliceValue); ok {
			value = strings.Join(list.GetSlice(), ",")
		}
		flag := strings.TrimSuffix("--"+f.Name+"="+value, "=") // --quota does not report its value
		a.printNotice("note", fmt.Sprintf("using %s (%s)", humanize.ShellCommand(flag), source))
	})
}

// affectsData reports whether a flag can change what a command of the given group lists, deletes, saves or restores. It
// names the exceptions, so that a new flag gets a note by default.
func affectsData(group, flag string) bool {
	switch flag {
	case "url", "pinned", "ca", "secret-file", "token-file", "token", "s3-endpoint", "s3-sse", "s3-sse-kms-key-id",
		"config", "output", "yes", "wait", "timeout", "patience", "every", "in-flight", "no-throttle":
		return false
	case "w", "strict", "sync":
		return group == "bucket" // which stores them as settings
	}

	switch group {
	case "put", "merge": // users export these two variables for them, and the receipt names the bucket
		return !slices.Contains([]string{"bucket", "ttl"}, flag)
	case "keys", "watch": // users export the bucket for reads, but another flag can leave out keys unnoticed
		return flag != "bucket"
	case "delete", "import", "export", "backup", "restore", "verify", "bucket", "index", "token", "salvage", "layout", "leave", "bench":
		return true
	}
	return false
}

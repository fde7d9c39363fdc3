package main

import (
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hengedb/henge/cmd/henge/internal/output"
	"github.com/hengedb/henge/cmd/henge/internal/records"
)

// checkEmptyFlags handles flags that were given an empty value, which usually comes from an unset shell variable and
// would count as no flag at all. If that could make a command overwrite or delete more than was meant, it is an error.
// Otherwise it is a warning, because scripts may rely on it.
func (a *app) checkEmptyFlags(cmd *cobra.Command) error {
	var empty []string
	cmd.Flags().VisitAll(func(f *pflag.Flag) {
		if f.Changed && isEmptyFlag(f) && !acceptsEmpty(cmd, f.Name) {
			empty = append(empty, f.Name)
		}
	})

	if i := slices.IndexFunc(empty, isSelector); i >= 0 && isDestructive(cmd) {
		return usageErrorf("%s: --%s is empty, so nothing was changed: give it a value, or omit it", cmd.Name(), empty[i])
	}
	for _, name := range empty {
		a.warn("--" + name + " is empty: give it a value, or omit it")
	}
	return nil
}

// warn writes a warning to stderr, as one line of JSON if that is the output format.
func (a *app) warn(text string) { a.printNotice("warning", text) }

// printNotice is like warn, for any kind of notice.
func (a *app) printNotice(kind, text string) {
	if a.format == output.JSON {
		_ = records.Encode(a.std.err, map[string]string{kind: text}) // there is nowhere else to report an error
		return
	}
	a.notef("%s: %s", kind, text)
}

func isEmptyFlag(f *pflag.Flag) bool {
	value := f.Value
	if edit, ok := value.(editFlag); ok {
		value = edit.Value
	}
	if list, ok := value.(pflag.SliceValue); ok {
		return len(list.GetSlice()) == 0 || slices.Contains(list.GetSlice(), "")
	}
	return f.Value.Type() == "string" && f.Value.String() == ""
}

// acceptsEmpty reports whether an empty value has a meaning of its own: it clears a property, disables a feature of a
// node, or is a value to query for.
func acceptsEmpty(cmd *cobra.Command, flag string) bool {
	return cmd.Name() == "serve" || slices.Contains([]string{"owner", "zone", "ttl-scope", "eq"}, flag)
}

// isSelector reports whether a flag determines which data a command affects.
func isSelector(flag string) bool {
	switch flag {
	case "url", "bucket", "as", "at", "catch-up-from", "prefix", "from", "before", "key", "records", "context", "if-match", "if-none-match":
		return true
	}
	return false
}

// isDestructive reports whether a command, with the flags that it was given, can overwrite or delete data.
func isDestructive(cmd *cobra.Command) bool {
	switch cmd.CommandPath() {
	case "henge put", "henge merge", "henge delete", "henge import", "henge bucket drop", "henge index drop":
		return true
	case "henge restore":
		return cmd.Flag("replace").Value.String() == "true" || cmd.Flag("catch-up").Changed || cmd.Flag("catch-up-from").Changed
	case "henge backup":
		return cmd.Flag("keep").Changed
	}
	return false
}

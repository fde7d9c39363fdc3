package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/output"
	"github.com/hengedb/henge/cmd/henge/internal/records"
	"github.com/hengedb/henge/replication/request"
)

type getFlags struct {
	bucketTarget
	requestFlags
	sibling string
	all     bool

	conflicts bool
}

func (a *app) getCommand() *cobra.Command {
	var f getFlags
	cmd := &cobra.Command{
		Use:   "get KEY",
		Short: "Read a value",
		Long: fmt.Sprintf(`Writes the value to standard output unchanged, adding a newline only on a terminal. With
--output json, prints the values, context and ETag as one JSON object.

After concurrent writes, a key may have several values (siblings) until a client merges
them. In that case they are listed on standard error and the exit code is %d. Use --sibling
to read one of them, or --all to print them all as JSON lines.`, exit.Conflict),
		Args: exactArgs("a key"),
		RunE: func(cmd *cobra.Command, args []string) error { return a.runGet(cmd, &f, args[0]) },
	}
	f.addFlags(cmd, "bucket to read")
	f.addRead(cmd)
	cmd.Flags().StringVar(&f.sibling, "sibling", "", "read only the sibling with this ID")
	cmd.Flags().BoolVar(&f.all, "all", false, "print all siblings, one JSON object per line")
	cmd.Flags().BoolVar(&f.conflicts, "conflicts", false, "for a CRDT document, show the fields that were set concurrently, with all their values")
	cmd.MarkFlagsMutuallyExclusive("sibling", "all", "conflicts")
	return cmd
}

func (a *app) runGet(cmd *cobra.Command, f *getFlags, key string) error {
	bucket, err := f.connectBucket()
	if err != nil {
		return err
	}

	options := f.readOptions()
	options.Conflicts = f.conflicts
	value, err := bucket.Get(cmd.Context(), key, options)
	if errors.Is(err, request.ErrNotFound) && isMissingBucket(cmd.Context(), bucket) {
		return output.WithMessage(fmt.Sprintf("get %s: not found: bucket %q does not exist (see henge bucket list)", output.Key(key), f.bucket), err)
	}
	if err != nil {
		return asReadError(wrapKeyError("get", output.Key(key), err))
	}

	if f.sibling != "" {
		i := slices.IndexFunc(value.Siblings, func(s request.Sibling) bool { return s.ID == f.sibling })
		if i < 0 {
			return exit.With(exit.NotFound, fmt.Errorf("get %s: the key has no sibling %q", output.Key(key), f.sibling))
		}
		if len(value.Siblings) > 1 {
			// A write with this causal context or ETag would overwrite the siblings not shown.
			value.Context = ""
			value.ETag = ""
		}
		value.Siblings = value.Siblings[i : i+1]
	}

	if f.all {
		for _, s := range value.Siblings {
			if err := records.Encode(a.std.out, records.SiblingOf(s)); err != nil {
				return err
			}
		}
		return nil
	}
	return a.printValue(f, key, value)
}

// printValue prints the result of a read. In text mode, siblings are listed on stderr and stdout stays empty, so that a
// pipeline cannot mistake the list for the value.
func (a *app) printValue(f *getFlags, key string, value request.Value) error {
	data, single := value.Bytes()
	if a.format == output.JSON {
		if err := records.Encode(a.std.out, output.ValueOf(f.bucket, key, value)); err != nil {
			return err
		}
	} else if single {
		return a.printRaw(data)
	} else if err := output.Siblings(a.std.err, f.bucket, key, value); err != nil {
		return err
	}
	if single {
		return nil
	}
	return exit.With(exit.Conflict, fmt.Errorf("get %s: the key has %d siblings; merge them", output.Key(key), len(value.Siblings)))
}

// printRaw writes data unchanged, except that it ends the line on a terminal.
func (a *app) printRaw(data []byte) error {
	if _, err := a.std.out.Write(data); err != nil {
		return err
	}
	if !isTerminal(a.std.out) || bytes.HasSuffix(data, []byte("\n")) {
		return nil
	}
	_, err := io.WriteString(a.std.out, "\n")
	return err
}

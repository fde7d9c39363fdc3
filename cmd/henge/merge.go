package main

import (
	"encoding/json"
	"errors"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/causal/document"
)

type mergeFlags struct {
	bucketTarget
	requestFlags
	edits []editArgument // in the order of the command line
}

// editArgument is one use of a flag that edits the document.
type editArgument struct{ flag, text string }

// editFlag wraps the value of such a flag, and records its uses.
type editFlag struct {
	pflag.Value
	name  string
	edits *[]editArgument
}

// Set implements pflag.Value.
func (f editFlag) Set(text string) error {
	*f.edits = append(*f.edits, editArgument{f.name, text})
	return f.Value.Set(text)
}

func (a *app) mergeCommand() *cobra.Command {
	var f mergeFlags
	cmd := &cobra.Command{
		Use:   "merge KEY",
		Short: "Update fields of a CRDT document",
		Long: `Updates fields of a JSON CRDT document. Concurrent updates merge automatically: increments
add up, and an array element stays until a client that has seen it removes it. The bucket
must have been created with --policy merge.

A path selects a field: lines/a is the field "a" of the object "lines". A value is
parsed as JSON if possible, and is otherwise a string.

The flags take effect in their order, or the command fails. Give those for the same field in
this order: --patch, --drop, --set, --remove, --add, --inc.`,
		Example: `  henge bucket create carts --policy merge --ttl 30d
  henge merge alice -b carts --set lines/a='{"item":"apple","quantity":2}' --add coupons=X
  henge merge alice -b carts --remove coupons=X --drop lines/a --inc visits=1
  henge merge alice -b carts --patch '{"note":null,"gift":true}'`,
		Args: exactArgs("a key"),
		RunE: func(cmd *cobra.Command, args []string) error { return a.runMerge(cmd, &f, args[0]) },
	}
	f.addFlags(cmd, "bucket of the document")
	f.addWrite(cmd)
	flags := cmd.Flags()
	flags.StringArray("set", nil, "set a field, as path=value; may be repeated, as may --inc, --add, --remove, --drop and --expire")
	flags.StringArray("inc", nil, "increment a counter, as path=number")
	flags.StringArray("add", nil, "add an element to an array, as path=value")
	flags.StringArray("remove", nil, "remove an element from an array, as path=value")
	flags.StringArray("drop", nil, "remove the field at this path")
	flags.StringArray("expire", nil, "time to live of a field that this command writes, as path=1h")
	flags.String("patch", "", "JSON merge patch with the fields to set; null removes a field")
	for _, name := range []string{"set", "inc", "add", "remove", "drop", "expire", "patch"} {
		flag := flags.Lookup(name)
		flag.Value = editFlag{flag.Value, name, &f.edits}
		flag.DefValue = "" // or the help would show an empty list
	}
	return cmd
}

func (a *app) runMerge(cmd *cobra.Command, f *mergeFlags, key string) error {
	changes, err := f.parseEdits()
	if err != nil {
		return err
	}
	if len(changes) == 0 {
		return usageErrorf("merge: nothing to change; see henge merge --help")
	}
	return a.runWrite(&f.bucketTarget, "merge", key, func(b *client.Bucket) (request.Receipt, error) {
		return b.MergeWith(cmd.Context(), key, f.writeOptions(), changes...)
	})
}

func (f *mergeFlags) parseEdits() (all []request.Edit, _ error) {
	for _, arg := range f.edits {
		if arg.flag == "patch" && arg.text == "" { // checkEmptyFlags has warned of it
			continue
		}
		edit, err := arg.parse()
		if err != nil {
			return nil, usageErrorf("merge: --%s %q: %w", arg.flag, arg.text, err)
		}
		all = append(all, edit)
	}
	return all, nil
}

func (arg editArgument) parse() (request.Edit, error) {
	switch arg.flag {
	case "patch":
		return request.Patch([]byte(arg.text)), nil
	case "drop":
		return request.Drop(arg.text), nil
	}

	path, value, found := strings.Cut(arg.text, "=")
	if !found {
		return nil, errors.New("want path=value")
	}
	switch arg.flag {
	case "set":
		return request.Set(path, jsonOrString(value)), nil
	case "remove":
		return request.Remove(path, jsonOrString(value)), nil
	case "add":
		return request.Add(path, jsonOrString(value)), nil
	case "inc":
		by, err := document.Whole(value)
		return request.Inc(path, by), err
	}
	after, err := humanize.ParseDuration(value)
	return request.Expire(path, after), err
}

func jsonOrString(value string) any {
	if json.Valid([]byte(value)) {
		return json.RawMessage(value)
	}
	return value
}

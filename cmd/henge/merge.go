package main

import (
	"encoding/json"
	"strings"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/causal/document"
)

type mergeFlags struct {
	bucketTarget
	requestFlags
	set, inc, members, remove, expire []string
	drop                              []string
	patch                             string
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
parsed as JSON if possible, and is otherwise a string.`,
		Example: `  henge bucket create carts --policy merge --ttl-scope document
  henge merge alice -b carts --set lines/a='{"item":"apple","quantity":2}' --add coupons=X
  henge merge alice -b carts --remove coupons=X --drop lines/a --inc visits=1
  henge merge alice -b carts --patch '{"note":null,"gift":true}'`,
		Args: exactArgs("a key"),
		RunE: func(cmd *cobra.Command, args []string) error { return a.runMerge(cmd, &f, args[0]) },
	}
	f.addFlags(cmd, "bucket of the document")
	f.addWrite(cmd)
	flags := cmd.Flags()
	flags.StringArrayVar(&f.set, "set", nil, "set a field, as path=value; may be repeated, as may --inc, --add, --remove, --drop and --expire")
	flags.StringArrayVar(&f.inc, "inc", nil, "increment a counter, as path=number")
	flags.StringArrayVar(&f.members, "add", nil, "add an element to an array, as path=value")
	flags.StringArrayVar(&f.remove, "remove", nil, "remove an element from an array, as path=value")
	flags.StringArrayVar(&f.drop, "drop", nil, "remove the field at this path")
	flags.StringArrayVar(&f.expire, "expire", nil, "time to live of a field that this command writes, as path=1h")
	flags.StringVar(&f.patch, "patch", "", "JSON merge patch with the fields to set; null removes a field")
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

func (f *mergeFlags) parseEdits() (all []request.Edit, err error) {
	if f.patch != "" {
		all = append(all, request.Patch([]byte(f.patch)))
	}
	if len(f.drop) > 0 {
		all = append(all, request.Drop(f.drop...))
	}

	for _, flag := range []struct {
		name   string
		values []string
		change func(path, value string) (request.Edit, error)
	}{
		{"set", f.set, func(path, value string) (request.Edit, error) { return request.Set(path, jsonOrString(value)), nil }},
		{"remove", f.remove, func(path, value string) (request.Edit, error) { return request.Remove(path, jsonOrString(value)), nil }},
		{"add", f.members, func(path, value string) (request.Edit, error) { return request.Add(path, jsonOrString(value)), nil }},
		{"inc", f.inc, func(path, value string) (request.Edit, error) {
			by, err := document.Whole(value)
			return request.Inc(path, by), err
		}},
		{"expire", f.expire, func(path, value string) (request.Edit, error) {
			after, err := humanize.ParseDuration(value)
			return request.Expire(path, after), err
		}},
	} {
		for _, text := range flag.values {
			path, value, found := strings.Cut(text, "=")
			if !found {
				return nil, usageErrorf("merge: --%s %q: want path=value", flag.name, text)
			}
			change, err := flag.change(path, value)
			if err != nil {
				return nil, usageErrorf("merge: --%s %q: %w", flag.name, text, err)
			}
			all = append(all, change)
		}
	}
	return all, nil
}

func jsonOrString(value string) any {
	if json.Valid([]byte(value)) {
		return json.RawMessage(value)
	}
	return value
}

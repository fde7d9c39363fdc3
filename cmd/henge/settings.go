package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/henge/internal/backup"
	"github.com/hengedb/henge/cmd/henge/internal/output"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

func (a *app) settingsCommand() *cobra.Command {
	return withCommands(&cobra.Command{
		Use:   "settings",
		Short: "Show and change cluster settings",
		Long: `Cluster settings include the defaults for requests and buckets, limits, and the bandwidth
budget for background work. A change applies to all nodes without a restart. Run henge
settings set --help for a description of each setting.`,
	}, a.settingsShow(), a.settingsSet())
}

func (a *app) settingsShow() *cobra.Command {
	return new(clusterFlags).withClient(&cobra.Command{
		Use:     "show",
		Short:   "Show the cluster settings that are in force",
		Example: `  henge settings show`,
		Args:    noArgs,
	}, func(ctx context.Context, c *client.Client, _ []string) error {
		s, err := c.Settings(ctx)
		if err != nil {
			return asReadError(fmt.Errorf("settings: %w", err))
		}
		return a.printSettings(s)
	})
}

func (a *app) settingsSet() *cobra.Command {
	return new(clusterFlags).withClient(&cobra.Command{
		Use:   "set NAME=VALUE...",
		Short: "Change cluster settings",
		Long: "Changes the given settings and keeps the others. Settings in ms also accept 90s or 1h.\n" +
			"The value \"default\" resets any setting that is not an on/off switch.\n\n" + settingsHelp(),
		Example: `  henge settings set auto_buckets=off
  henge settings set transfer_mibps=32 auto_join=on`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				return fmt.Errorf("%s takes settings, such as auto_buckets=off", cmd.CommandPath())
			}
			return nil
		},
		ValidArgsFunction: completeSettings,
	}, func(ctx context.Context, c *client.Client, args []string) error {
		change, err := parseSettings(args)
		if err != nil {
			return err
		}

		// Read the old settings only if they are needed, to determine whether the change opens the cluster.
		var before client.Settings
		changesAccess := change.PlainPeers != nil || change.Anonymous != nil
		if changesAccess {
			before, err = c.Settings(ctx)
			if err != nil {
				return asReadError(fmt.Errorf("settings: %w", err))
			}
		}

		s, err := c.SetSettings(ctx, change)
		if err != nil {
			return fmt.Errorf("settings: %w", err)
		}
		if wider := backup.DescribeWiderAccess(before, s); changesAccess && wider != "" {
			a.warn("the cluster is now more open: " + wider)
		}
		a.warnOfRiskyRemoval(effectiveSettings(s))
		return a.printSettings(s)
	})
}

// minSafeRemoveAfter is about the longest that a machine takes to reboot.
const minSafeRemoveAfter = 10 * time.Minute

// warnOfRiskyRemoval warns of settings under which auto_manage would expel members needlessly, or lose writes.
func (a *app) warnOfRiskyRemoval(s client.Settings) {
	if !s.AutoManage {
		return
	}
	if s.RemoveAfterMillis < minSafeRemoveAfter.Milliseconds() {
		a.warn("remove_after_ms is below 10 minutes, so a slow restart can get a member expelled and its data copied again")
	}
	if s.W == "1" {
		a.warn("with w=1, the writes that only one member has are lost when auto_manage expels it")
	}
}

// printSettings prints the effective settings under their JSON names. The text form marks those that are defaults.
func (a *app) printSettings(s client.Settings) error {
	resolved := effectiveSettings(s)
	return a.printer().Result(resolved, func(w io.Writer) error {
		rows := [][]string{{"SETTING", "VALUE"}}
		set := reflect.ValueOf(s)
		v := reflect.ValueOf(resolved)
		for i := range v.NumField() {
			text := fmt.Sprint(v.Field(i).Interface())
			if on, ok := reflect.TypeAssert[bool](v.Field(i)); ok {
				text = "off"
				if on {
					text = "on"
				}
			} else if !v.Field(i).Equal(set.Field(i)) {
				text = "default (" + text + ")"
			}
			rows = append(rows, []string{jsonFieldName(v.Type().Field(i)), text})
		}
		return output.Table(w, rows)
	})
}

// effectiveSettings replaces each unset value with its default.
func effectiveSettings(s client.Settings) client.Settings {
	for _, count := range []*string{&s.R, &s.W} {
		if *count == request.Default.String() {
			*count = request.Quorum.String()
		}
	}
	s.Anonymous = backup.AnonymousRights(s)
	s.TimeoutMillis = cmp.Or(s.TimeoutMillis, request.DefaultTimeout.Milliseconds())
	s.MaxValueBytes = cmp.Or(s.MaxValueBytes, request.MaxValue)
	s.TransferMiBps = cmp.Or(s.TransferMiBps, ring.DefaultTransferMiBps)
	s.SilentMillis = cmp.Or(s.SilentMillis, ring.Settings{}.Silence().Milliseconds())
	s.RemoveAfterMillis = cmp.Or(s.RemoveAfterMillis, ring.Settings{}.RemoveAfter().Milliseconds())
	s.SkewMillis = cmp.Or(s.SkewMillis, replication.DefaultMaxSkew.Milliseconds())
	s.GraceMillis = cmp.Or(s.GraceMillis, ring.Settings{}.Grace().Milliseconds())
	s.FeedKeep = cmp.Or(s.FeedKeep, ring.Settings{}.FeedKeep().Milliseconds())
	return s
}

func jsonFieldName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
	return name
}

// settingKinds maps each setting's name to the kind of its value.
func settingKinds() map[string]reflect.Kind {
	kinds := make(map[string]reflect.Kind)
	t := reflect.TypeFor[client.Settings]()
	for field := range t.Fields() {
		kinds[jsonFieldName(field)] = field.Type.Kind()
	}
	return kinds
}

func settingNames() []string { return slices.Sorted(maps.Keys(settingKinds())) }

// parseSettings parses NAME=VALUE arguments.
func parseSettings(args []string) (client.SettingsChange, error) {
	var change client.SettingsChange
	kinds := settingKinds()
	seen := make(map[string]json.RawMessage)
	for _, arg := range args {
		name, value, ok := strings.Cut(arg, "=")
		kind, known := kinds[name]
		switch {
		case !ok || !known:
			return change, usageErrorf("settings: %q: want NAME=VALUE, where NAME is one of %s", arg, strings.Join(settingNames(), ", "))
		case seen[name] != nil:
			return change, usageErrorf("settings: %s is given twice", name)
		}
		raw, err := settingValue(name, kind, value)
		if err != nil {
			return change, usageErrorf("settings: %s: %w", name, err)
		}
		seen[name] = raw
	}

	// Decode the settings as the server would, so that their JSON names need no table here.
	body, err := json.Marshal(seen)
	if err == nil {
		err = json.Unmarshal(body, &change)
	}
	if err != nil {
		return change, usageErrorf("settings: %w", humanize.JSONError(err))
	}
	return change, nil
}

// settingValue converts a command-line value to JSON. Booleans accept on and off, and settings in milliseconds also
// accept a duration.
func settingValue(name string, kind reflect.Kind, value string) (json.RawMessage, error) {
	switch kind {
	case reflect.Bool:
		switch value {
		case "on", "true":
			return json.RawMessage("true"), nil
		case "off", "false":
			return json.RawMessage("false"), nil
		}
		return nil, fmt.Errorf("%q: want on or off", value)
	case reflect.String:
		return json.Marshal(value)
	}

	if value == "default" {
		return json.RawMessage("0"), nil
	}
	if d, err := humanize.ParseDuration(value); err == nil && d > 0 && strings.HasSuffix(name, "_ms") {
		if d < time.Millisecond { // would be truncated to 0, which selects the default
			return nil, fmt.Errorf("%q: want at least 1ms", value)
		}
		value = strconv.FormatInt(d.Milliseconds(), 10)
	}

	n := int64(-1) // JSON's null leaves it unchanged
	if err := json.Unmarshal([]byte(value), &n); err != nil || n < 0 {
		return nil, fmt.Errorf("%q: want a number of 0 or more, or default", value)
	}
	return json.RawMessage(value), nil
}

func completeSettings(*cobra.Command, []string, string) ([]cobra.Completion, cobra.ShellCompDirective) {
	names := settingNames()
	for i := range names {
		names[i] += "="
	}
	return names, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
}

// settingHelp describes one cluster setting.
type settingHelp struct{ name, defaultValue, description string }

// settingDescriptions lists every setting, most commonly used first.
func settingDescriptions() []settingHelp {
	return []settingHelp{
		{"auto_buckets", "on", "create a bucket on its first put"},
		{"auto_join", "off", "add joining nodes to the layout automatically"},
		{"auto_manage", "off", "add joining nodes, expel a member that stays down, and take removed nodes back as new ones"},
		{"remove_after_ms", "1800000", "how long a member must be down, while all others are healthy, before auto_manage expels it, in ms; at least 1000"},
		{"r", "quorum", "read quorum: one, quorum, all or a number"},
		{"w", "quorum", "write quorum: one, quorum, all or a number"},
		{"strict", "off", "use strict quorums: count only primary replicas, not fallbacks"},
		{"sync", "on", "acknowledge writes only after fsync"},
		{"timeout_ms", "1000", "default request timeout, in ms; at most 60000"},
		{"max_value_bytes", "16777216", "maximum value size, in bytes; at most 67108864"},
		{"transfer_mibps", "64", "bandwidth budget for each node's background work, in MiB/s"},
		{"grace_ms", "86400000", "grace period before tombstones are garbage-collected, in ms; at least 60000"},
		{"limit_fallbacks", "on", "store hints only on a key's first 2N fallbacks, so that garbage collection needs only 3N nodes"},
		{"feed_keep_ms", "86400000", "change feed retention, in ms; 600000 to 2592000000"},
		{"silent_ms", "300000", "how long a joining node may be unresponsive before a layout change drops it, and a member with an empty disk waits to be rebuilt, in ms"},
		{"skew_ms", "60000", "maximum clock skew before a node rejects writes, in ms; at least 15000"},
		{"plain_peers", "on", "nodes with a secret and --insecure also accept peers and clients without TLS; off on other nodes with a secret, and if the cluster was created with one"},
		{"anonymous", "all", "rights of clients without a token: none, metrics, read or all; defaults to none while plain_peers is off"},
		{"hold_level", "0", "highest format level that the cluster may rise to a day after an upgrade; 0 means no limit"},
	}
}

// settingsHelp formats settingDescriptions as a table.
func settingsHelp() string {
	rows := [][]string{{"SETTING", "DEFAULT", ""}}
	for _, s := range settingDescriptions() {
		rows = append(rows, []string{s.name, s.defaultValue, s.description})
	}
	return strings.Join(output.Align(rows), "\n")
}

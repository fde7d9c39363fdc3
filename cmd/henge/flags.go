package main

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

const mib = 1 << 20

// quorumFlag is a flag that accepts one, quorum, all or a number.
type quorumFlag struct{ n *request.Count }

func (c quorumFlag) String() string {
	if c.n == nil || *c.n == request.Default {
		return ""
	}
	return c.n.String()
}

func (c quorumFlag) Type() string { return "count" }

func (c quorumFlag) Set(s string) (err error) {
	*c.n, err = request.ParseCount(s)
	return err
}

// requestFlags holds the per-request options. An unset flag falls back to the bucket or cluster setting.
type requestFlags struct {
	cmd     *cobra.Command
	r, w    request.Count
	strict  bool
	sync    bool
	timeout time.Duration
}

// addCommon adds the flags that reads and writes share.
func (k *requestFlags) addCommon(cmd *cobra.Command) {
	k.cmd = cmd
	cmd.Flags().BoolVar(&k.strict, "strict", false, "use a strict quorum: count only primary replicas, not fallbacks")
	durationVar(cmd.Flags(), &k.timeout, "timeout", 0, fmt.Sprintf(
		"request timeout (default: %v in total, and the cluster setting timeout_ms per attempt)", client.DefaultTimeout))
}

func (k *requestFlags) addRead(cmd *cobra.Command) {
	k.addCommon(cmd)
	k.addReadQuorum(cmd)
}

func (k *requestFlags) addReadQuorum(cmd *cobra.Command) {
	cmd.Flags().Var(quorumFlag{&k.r}, "r", "read quorum: one, quorum, all or a number (default: the bucket's)")
	completeFlag(cmd, "r", "one", "quorum", "all")
}

func (k *requestFlags) addWrite(cmd *cobra.Command) {
	k.addCommon(cmd)
	cmd.Flags().Var(quorumFlag{&k.w}, "w", "write quorum: one, quorum, all or a number (default: the bucket's)")
	cmd.Flags().BoolVar(&k.sync, "sync", true, "acknowledge the write only after fsync")
	completeFlag(cmd, "w", "one", "quorum", "all")
}

// switchIfSet converts a bool flag to a request.Switch, which is Unset unless the flag was set.
func (k *requestFlags) switchIfSet(flag string, on bool) request.Switch {
	if !k.cmd.Flags().Changed(flag) {
		return request.Unset
	}
	return request.SwitchOf(on)
}

func (k *requestFlags) readOptions() request.ReadOptions {
	return request.ReadOptions{R: k.r, Strict: k.switchIfSet("strict", k.strict), Timeout: k.timeout}
}

func (k *requestFlags) writeOptions() request.WriteOptions {
	return request.WriteOptions{
		W: k.w, Strict: k.switchIfSet("strict", k.strict), Unsynced: k.switchIfSet("sync", !k.sync), Timeout: k.timeout,
	}
}

// durationFlag is a duration flag that also accepts days and weeks, such as 30d.
type durationFlag time.Duration

func (d *durationFlag) String() string { return time.Duration(*d).String() }
func (d *durationFlag) Type() string   { return "duration" }

func (d *durationFlag) Set(text string) error {
	read, err := humanize.ParseDuration(text)
	if err == nil {
		*d = durationFlag(read)
	}
	return err
}

// durationVar is like pflag's DurationVar, but defines a durationFlag.
func durationVar(flags *pflag.FlagSet, into *time.Duration, name string, value time.Duration, usage string) {
	*into = value
	flags.Var((*durationFlag)(into), name, usage)
}

// hideZeroDefaults omits "(default 0s)" from help texts. pflag does this for its own duration type, but not for
// durationFlag.
func hideZeroDefaults(root *cobra.Command) {
	help := root.HelpFunc()
	root.SetHelpFunc(func(cmd *cobra.Command, args []string) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if _, ok := f.Value.(*durationFlag); ok && f.DefValue == "0s" {
				f.DefValue = ""
			}
		})
		help(cmd, args)
	})
}

package main

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/hengedb/henge/internal/testutil/must"
)

// A node on loopback that joins another machine names the flags that it lacks. The test opens no node and has its own
// resolver, so it sends nothing.
func TestServe_LoopbackJoinsRemote(t *testing.T) {
	lookup := func(_ context.Context, host string) ([]string, error) {
		if ip, ok := map[string]string{"here": "127.0.1.1", "there": "203.0.113.77"}[host]; ok {
			return []string{ip}, nil
		}
		return nil, errors.New("no such host")
	}

	const all = "--http :7420 --rpc :7421 --gossip :7422"
	for _, c := range []struct {
		line         string
		isRestart    bool
		err, warning string
	}{
		{line: "--join there:7422 --secret-file s", err: all},
		{line: "--join there:7422 --expect 3", err: all + ", and protect these ports with --secret-file"},
		{line: "--join there:7422 --http :80 --gossip :7422 --rpc localhost:9", err: "add --rpc :9,"},
		{line: "--join there:7422 --secret-file s --init --expect 2", warning: all},
		{line: "--join there:7422 --join here:7432", warning: all},
		{line: "--join there:7422", isRestart: true, warning: all},
		{line: "--join there:7422 --secret-file s --expect 3"},
		{line: "--join there:7422 --rpc :7421 --gossip :7422"},
		{line: "--join here:7432 --join unknown:7422"},
	} {
		f := serveFlags{fresh: !c.isRestart}
		flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
		f.addFlags(flags)
		must.Do(t, flags.Parse(strings.Fields(c.line)))
		f.listenOnAllInterfaces(flags)

		var log strings.Builder
		err := f.checkReachable(t.Context(), lookup, slog.New(slog.NewTextHandler(&log, nil)))
		if (err == nil) != (c.err == "") || err != nil && !strings.Contains(err.Error(), c.err) {
			t.Errorf("%s: got the error %v, want %q", c.line, err, c.err)
		}
		if (log.Len() == 0) != (c.warning == "") || !strings.Contains(log.String(), c.warning) {
			t.Errorf("%s: logged %q, want %q", c.line, log.String(), c.warning)
		}
	}
}

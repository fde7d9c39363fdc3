package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/must"
)

// logged finds the first log line with a message, and returns one of its facts.
func logged(t *testing.T, r io.Reader, message, fact string) string {
	t.Helper()
	found := make(chan string, 1)
	go func() {
		for dec := json.NewDecoder(r); ; {
			var line map[string]any
			if dec.Decode(&line) != nil {
				return
			}
			if line["msg"] == message {
				text, _ := line[fact].(string)
				found <- text
				_, _ = io.Copy(io.Discard, r) // the node goes on logging
				return
			}
		}
	}()
	select {
	case text := <-found:
		return text
	case <-time.After(20 * time.Second):
		t.Fatalf("nothing logged %q", message)
		return ""
	}
}

// starter runs serve in this process.
func starter(ctx context.Context, in io.Reader, args ...string) (logs io.Reader, done <-chan exit.Code) {
	r, w := io.Pipe()
	code := make(chan exit.Code, 1)
	go func() {
		code <- run(ctx, append([]string{"serve", "--log-format", "json"}, args...), streams{in: in, out: io.Discard, err: w}, nil)
		w.Close() //nolint:errcheck // a pipe's never fails
	}()
	return r, code
}

// loopback are flags for free ports.
func loopback(dir string) []string {
	return []string{"--data", dir, "--http", "127.0.0.1:0", "--rpc", "127.0.0.1:0", "--gossip", "127.0.0.1:0"}
}

// text is what a node answers under a URL.
func text(t *testing.T, url string) string {
	t.Helper()
	resp, err := http.Get(url) //nolint:gosec // our own node
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close() //nolint:errcheck // was only read
	body := must.Get(io.ReadAll(resp.Body))(t)
	return string(body)
}

func TestServeServesUntilASignalAndDrains(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	dir := filepath.Join(t.TempDir(), "new")
	logs, done := starter(ctx, strings.NewReader(""), append(loopback(dir), "--init", "--auto-join", "--name", "a")...)
	url := "http://" + logged(t, logs, "node is ready", "http")
	s := shell{t: t, url: url}
	s.sh(exit.OK, "put", "k", "v")
	var settings struct {
		AutoJoin bool `json:"auto_join"`
	}
	if s.json(&settings, "settings", "show"); !settings.AutoJoin {
		t.Error("the cluster was begun with --auto-join, and has it off")
	}
	if shown := text(t, url+"/metrics"); !strings.Contains(shown, "\nhenge_ready 1\n") || !strings.Contains(shown, "\ngo_goroutines ") {
		t.Errorf("the metrics do not tell of the node and of its process:\n%s", shown)
	}
	cancel(exit.ErrInterrupted)
	if code := <-done; code != exit.OK {
		t.Errorf("exit code %d after a signal, want 0", code)
	}
	if resp, err := http.Get(url + "/readyz"); err == nil { //nolint:gosec // our own node
		t.Errorf("the node still answers %s", resp.Status)
		resp.Body.Close() //nolint:errcheck // the test has failed
	}
	n := must.Get(henge.Open(t.Context(), dir, henge.Options{}))(t)
	defer n.Close() //nolint:errcheck // only read
	must.Do(t, n.Ready(t.Context()))
	value, err := n.Bucket("default").Get(t.Context(), "k", henge.ReadOptions{})
	if data, ok := value.Bytes(); err != nil || !ok || string(data) != "v" {
		t.Errorf("k holds %q afterwards (%v)", data, err)
	}
}

// A page of a site of one's own, behind a proxy, may use the node that was told so.
func TestServeTakesPagesOfTheHostsItIsTold(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	logs, done := starter(ctx, strings.NewReader(""), append(loopback(t.TempDir()), "--init", "--web-host", "shop.example")...)
	defer func() { cancel(exit.ErrInterrupted); <-done }()
	url := "http://" + logged(t, logs, "node is ready", "http") + "/v1/buckets/default/keys/k?timeout=20s"
	for origin, status := range map[string]int{"https://shop.example": http.StatusNoContent, "https://other.example": http.StatusForbidden} {
		r := must.Get(http.NewRequestWithContext(ctx, http.MethodPut, url, strings.NewReader("v")))(t)
		r.Header.Set("Origin", origin)
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close() //nolint:errcheck // nothing is wanted of it
		if response.StatusCode != status {
			t.Errorf("a page of %s: status %d, want %d", origin, response.StatusCode, status)
		}
	}
}

// A supervisor would start an expelled node again and again, and no client would hear why it is away.
func TestAnExpelledNodeAnswersUntilItIsStopped(t *testing.T) {
	must.HaveTime(t)
	t.Parallel()
	port := freePorts(t, 1)
	ctx, cancel := context.WithCancelCause(t.Context())
	here := fmt.Sprintf("127.0.0.1:%d", port)
	args := func(dir string, more ...string) []string {
		return append(append(loopback(dir), "--local-gossip"), more...)
	}
	logs, first := starter(ctx, strings.NewReader(""), args(t.TempDir(), "--name", "n1", "--init", "--expect", "3", "--replicas", "2")...)
	seed := logged(t, logs, "node is open", "gossip")
	logs, second := starter(ctx, strings.NewReader(""), args(t.TempDir(), "--name", "n2", "--join", seed)...)
	defer func() { cancel(exit.ErrInterrupted); <-first; <-second }()
	once, stop := context.WithCancelCause(ctx)
	line := args(t.TempDir(), "--name", "n3", "--join", seed, "--http", here)
	_, third := starter(once, strings.NewReader(""), line...)
	s := shell{t: t, url: "http://" + logged(t, logs, "node is ready", "http")}
	stop(exit.ErrInterrupted)
	<-third
	s.sh(exit.OK, "layout", "stage", "remove", "n3", "--expel")
	s.sh(exit.OK, "layout", "apply", "--yes", "--wait")

	once, stop = context.WithCancelCause(ctx)
	logs, third = starter(once, strings.NewReader(""), line...)
	if why := logged(t, logs, "node cannot go on", "error"); !strings.Contains(why, "was expelled") {
		t.Errorf("it ends because %s", why)
	}
	if said := text(t, "http://"+here+"/readyz"); !strings.Contains(said, "was expelled") {
		t.Errorf("/readyz says %s", said)
	}
	stop(exit.ErrInterrupted)
	if code := <-third; code != exit.Node {
		t.Errorf("exit code %d, want %d", code, exit.Node)
	}
}

func TestServeEndsWithItsInputWhenTold(t *testing.T) {
	in, parent := io.Pipe()
	logs, done := starter(t.Context(), in, append(loopback(t.TempDir()), "--init", "--stop-at-eof")...)
	logged(t, logs, "node is ready", "http")
	must.Do(t, parent.Close())
	select {
	case code := <-done:
		if code != exit.OK {
			t.Errorf("exit code %d, want 0", code)
		}
	case <-time.After(20 * time.Second):
		t.Fatal("the node outlives its parent")
	}
}

func TestServeRefusesWithOneSentence(t *testing.T) {
	taken := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer taken.Close() //nolint:errcheck // the test is over
	locked := t.TempDir()
	n := must.Get(henge.Open(t.Context(), locked, henge.Options{}))(t)
	defer n.Close() //nolint:errcheck // nothing was written
	notADir := filepath.Join(t.TempDir(), "file")
	must.Do(t, os.WriteFile(notADir, nil, 0o600))
	newDisk := t.TempDir()
	must.Do(t, os.Mkdir(filepath.Join(newDisk, "lost+found"), 0o700))
	cases := map[string]struct {
		args []string
		code exit.Code
		says string
	}{
		"a new disk and no cluster":      {loopback(newDisk), exit.Usage, "holds no data yet"},
		"an HTTP port in use":            {append(loopback(t.TempDir()), "--init", "--http", taken.Addr().String()), exit.Address, taken.Addr().String()},
		"an RPC port in use":             {append(loopback(t.TempDir()), "--init", "--rpc", taken.Addr().String()), exit.Address, taken.Addr().String()},
		"a gossip port in use":           {append(loopback(t.TempDir()), "--init", "--gossip", taken.Addr().String()), exit.Address, taken.Addr().String()},
		"a peer that cannot be resolved": {append(loopback(t.TempDir()), "--join", "no-such-host..invalid:1"), exit.Peer, "no-such-host..invalid"}, // no name server is asked for such a name
		"a peer without a port":          {append(loopback(t.TempDir()), "--join", "localhost"), exit.Usage, "--join localhost"},
		"a locked directory":             {append(loopback(locked), "--init"), exit.Data, locked},
		"a file instead of a directory":  {append(loopback(notADir), "--init"), exit.Data, notADir},
		"a web host that is none":        {append(loopback(t.TempDir()), "--init", "--web-host", "http://a"), exit.Usage, "want the name of a host"},
		"a collector without a scheme":   {append(loopback(t.TempDir()), "--init", "--otlp", "collector:4318"), exit.Usage, "--otlp: want the URL"},
		"contradictory settings":         {append(loopback(t.TempDir()), "--init", "--partitions", "9"), exit.Usage, "power of two"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeoutCause(t.Context(), 10*time.Second, errors.New("it was not refused"))
			defer cancel()
			var errs bytes.Buffer
			code := run(ctx, append([]string{"serve", "--log-level", "error"}, c.args...), streams{in: strings.NewReader(""), out: io.Discard, err: &errs}, nil)
			if code != c.code || !strings.Contains(errs.String(), c.says) || strings.Count(errs.String(), "\n") != 1 {
				t.Errorf("exit code %d, want %d, and one line with %q:\n%s", code, c.code, c.says, errs.String())
			}
		})
	}
}

// A line that is the same on every machine cannot name the address of one. Without a secret strangers
// would be let in, and every other line keeps to what it listened on before.
func TestTheSameLineListensForOtherMachines(t *testing.T) {
	const here, all = "127.0.0.1:7420 127.0.0.1:7421 127.0.0.1:7422", ":7420 :7421 :7422"
	for line, want := range map[string]string{
		"--expect 3 --join a:7422 --secret-file s":                      all,
		"--expect 3 --join a:7422 --secret-file s --rpc 127.0.0.1:7421": ":7420 127.0.0.1:7421 :7422",
		"--expect 3 --join a:7422":                                      here,
		"--expect 3 --join a:7422 --secret-file s --init":               here,
		"--join a:7422 --secret-file s":                                 here,
	} {
		var f serveFlags
		flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
		f.add(flags)
		must.Do(t, flags.Parse(strings.Fields(line)))
		f.listenEverywhere(flags)
		if got := strings.Join([]string{f.o.HTTP, f.o.RPC, f.o.Gossip}, " "); got != want {
			t.Errorf("%s: it listens on %s, want %s", line, got, want)
		}
	}
}

func TestAMistakeInTheConfigurationIsNamed(t *testing.T) {
	file := filepath.Join(t.TempDir(), "henge.yaml")
	must.Do(t, os.WriteFile(file, []byte("data: /tmp/x\nreplcias: 3\n"), 0o600))
	r := shell{t: t}.sh(exit.Usage, "serve", "--config", file)
	want(t, "standard error", r.err, `"replcias"`, file)
}

package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
)

func TestMain(m *testing.M) {
	debug.SetMemoryLimit(math.MaxInt64 - 1) // otherwise the first in-process node would set the limit for all of them
	os.Exit(cluster.Main(m))
}

// freePorts returns a base port with enough free ports for the given number of nodes.
func freePorts(t *testing.T, nodes int) int {
	t.Helper()
	return must.Get(cluster.FreePorts(t.Context(), nodes))(t)
}

// waitForLog waits for the first log line with the given message and returns one of its attributes.
func waitForLog(t *testing.T, r io.Reader, message, attr string) string {
	t.Helper()
	found := make(chan string, 1)
	go func() {
		for dec := json.NewDecoder(r); ; {
			var line map[string]any
			if dec.Decode(&line) != nil {
				return
			}
			if line["msg"] == message {
				text, _ := line[attr].(string)
				found <- text
				_, _ = io.Copy(io.Discard, r) // keep draining the log
				return
			}
		}
	}()
	select {
	case text := <-found:
		return text
	case <-time.After(20 * time.Second):
		t.Fatalf("timed out waiting for log message %q", message)
		return ""
	}
}

// startServe runs serve in this process.
func startServe(ctx context.Context, in io.Reader, args ...string) (logs io.Reader, done <-chan exit.Code) {
	r, w := io.Pipe()
	code := make(chan exit.Code, 1)
	go func() {
		code <- run(ctx, append([]string{"serve", "--log-format", "json"}, args...), stdio{in: in, out: io.Discard, err: w}, nil)
		w.Close() //nolint:errcheck // closing a pipe cannot fail
	}()
	return r, code
}

// loopbackFlags returns serve flags for dir and ephemeral loopback ports.
func loopbackFlags(dir string) []string {
	return []string{"--data", dir, "--http", "127.0.0.1:0", "--rpc", "127.0.0.1:0", "--gossip", "127.0.0.1:0"}
}

func TestServe_GracefulShutdown(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	dir := filepath.Join(t.TempDir(), "new")
	logs, done := startServe(ctx, strings.NewReader(""), append(loopbackFlags(dir), "--init", "--auto-join", "--name", "a")...)
	url := "http://" + waitForLog(t, logs, "node is ready", "http")
	s := testShell{t: t, url: url}
	s.run(exit.OK, "put", "k", "v")
	var settings struct {
		AutoJoin bool `json:"auto_join"`
	}
	if s.runJSON(&settings, "settings", "show"); !settings.AutoJoin {
		t.Error("auto_join is off despite --auto-join")
	}
	if shown := httpGet(t, url+"/metrics"); !strings.Contains(shown, "\nhenge_ready 1\n") || !strings.Contains(shown, "\ngo_goroutines ") {
		t.Errorf("node or process metrics are missing:\n%s", shown)
	}
	cancel(exit.ErrInterrupted)
	if code := <-done; code != exit.OK {
		t.Errorf("exit code %d after a signal, want 0", code)
	}
	if resp, err := http.Get(url + "/readyz"); err == nil {
		t.Errorf("the node still responds: %s", resp.Status)
		resp.Body.Close() //nolint:errcheck // the test has already failed
	}
	n := must.Get(henge.Open(t.Context(), dir, henge.Options{}))(t)
	defer n.Close() //nolint:errcheck // read-only
	must.Do(t, n.Ready(t.Context()))
	value, err := n.Bucket("default").Get(t.Context(), "k", henge.ReadOptions{})
	if data, ok := value.Bytes(); err != nil || !ok || string(data) != "v" {
		t.Errorf("after reopening, k is %q (%v)", data, err)
	}
}

// --web-host allows cross-origin requests from that host only.
func TestServe_WebHost(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	logs, done := startServe(ctx, strings.NewReader(""), append(loopbackFlags(t.TempDir()), "--init", "--web-host", "shop.example")...)
	defer func() { cancel(exit.ErrInterrupted); <-done }()
	url := "http://" + waitForLog(t, logs, "node is ready", "http") + "/v1/buckets/default/keys/k?timeout=20s"
	for origin, status := range map[string]int{"https://shop.example": http.StatusNoContent, "https://other.example": http.StatusForbidden} {
		r := must.Get(http.NewRequestWithContext(ctx, http.MethodPut, url, strings.NewReader("v")))(t)
		r.Header.Set("Origin", origin)
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close() //nolint:errcheck // the body is unused
		if response.StatusCode != status {
			t.Errorf("origin %s: status %d, want %d", origin, response.StatusCode, status)
		}
	}
}

// An expelled node keeps running, because exiting would cause a restart loop and hide the reason from clients.
func TestServe_ExpelledNodeStaysUp(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()
	port := freePorts(t, 1)
	ctx, cancel := context.WithCancelCause(t.Context())
	here := fmt.Sprintf("127.0.0.1:%d", port)
	args := func(dir string, more ...string) []string {
		return append(append(loopbackFlags(dir), "--local-gossip"), more...)
	}
	logs, first := startServe(ctx, strings.NewReader(""), args(t.TempDir(), "--name", "n1", "--init", "--expect", "3", "--replicas", "2")...)
	seed := waitForLog(t, logs, "node is open", "gossip")
	logs, second := startServe(ctx, strings.NewReader(""), args(t.TempDir(), "--name", "n2", "--join", seed)...)
	defer func() { cancel(exit.ErrInterrupted); <-first; <-second }()
	once, stop := context.WithCancelCause(ctx)
	line := args(t.TempDir(), "--name", "n3", "--join", seed, "--http", here)
	_, third := startServe(once, strings.NewReader(""), line...)
	s := testShell{t: t, url: "http://" + waitForLog(t, logs, "node is ready", "http")}
	stop(exit.ErrInterrupted)
	<-third
	s.run(exit.OK, "layout", "stage", "remove", "n3", "--expel")
	s.run(exit.OK, "layout", "apply", "--yes", "--wait")

	once, stop = context.WithCancelCause(ctx)
	logs, third = startServe(once, strings.NewReader(""), line...)
	if reason := waitForLog(t, logs, "node stopped by a fatal error", "error"); !strings.Contains(reason, "was expelled") {
		t.Errorf("got stop reason %s", reason)
	}
	if body := httpGet(t, "http://"+here+"/readyz"); !strings.Contains(body, "was expelled") {
		t.Errorf("/readyz returned %s", body)
	}
	stop(exit.ErrInterrupted)
	if code := <-third; code != exit.Node {
		t.Errorf("exit code %d, want %d", code, exit.Node)
	}
}

func TestServe_StopAtEOF(t *testing.T) {
	in, parent := io.Pipe()
	logs, done := startServe(t.Context(), in, append(loopbackFlags(t.TempDir()), "--init", "--stop-at-eof")...)
	waitForLog(t, logs, "node is ready", "http")
	must.Do(t, parent.Close())
	select {
	case code := <-done:
		if code != exit.OK {
			t.Errorf("exit code %d, want 0", code)
		}
	case <-time.After(20 * time.Second):
		t.Fatal("the node did not exit at EOF")
	}
}

func TestServe_StartupErrors(t *testing.T) {
	taken := must.Get(net.Listen("tcp", "127.0.0.1:0"))(t)
	defer taken.Close() //nolint:errcheck // test cleanup
	locked := t.TempDir()
	n := must.Get(henge.Open(t.Context(), locked, henge.Options{}))(t)
	defer n.Close() //nolint:errcheck // nothing was written
	notADir := filepath.Join(t.TempDir(), "file")
	must.Do(t, os.WriteFile(notADir, nil, 0o600))
	newDisk := t.TempDir()
	must.Do(t, os.Mkdir(filepath.Join(newDisk, "lost+found"), 0o700))
	cases := map[string]struct {
		args    []string
		code    exit.Code
		wantErr string
	}{
		"new disk without --init or --join": {loopbackFlags(newDisk), exit.Usage, "has no data yet"},
		"an HTTP port in use":               {append(loopbackFlags(t.TempDir()), "--init", "--http", taken.Addr().String()), exit.Address, taken.Addr().String()},
		"an RPC port in use":                {append(loopbackFlags(t.TempDir()), "--init", "--rpc", taken.Addr().String()), exit.Address, taken.Addr().String()},
		"a gossip port in use":              {append(loopbackFlags(t.TempDir()), "--init", "--gossip", taken.Addr().String()), exit.Address, taken.Addr().String()},
		"unresolvable seed":                 {append(loopbackFlags(t.TempDir()), "--join", "no-such-host..invalid:1"), exit.Peer, "no-such-host..invalid"}, // a malformed name, so no DNS query is sent
		"seed without a port":               {append(loopbackFlags(t.TempDir()), "--join", "localhost"), exit.Usage, "--join localhost"},
		"a locked directory":                {append(loopbackFlags(locked), "--init"), exit.Data, locked},
		"a file instead of a directory":     {append(loopbackFlags(notADir), "--init"), exit.Data, notADir},
		"invalid web host":                  {append(loopbackFlags(t.TempDir()), "--init", "--web-host", "http://a"), exit.Usage, "want a host name"},
		"a collector without a scheme":      {append(loopbackFlags(t.TempDir()), "--init", "--otlp", "collector:4318"), exit.Usage, "--otlp: want the URL"},
		"contradictory settings":            {append(loopbackFlags(t.TempDir()), "--init", "--partitions", "9"), exit.Usage, "power of two"},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithTimeoutCause(t.Context(), 10*time.Second, errors.New("the node started instead of failing"))
			defer cancel()
			var errs bytes.Buffer
			code := run(ctx, append([]string{"serve", "--log-level", "error"}, c.args...), stdio{in: strings.NewReader(""), out: io.Discard, err: &errs}, nil)
			if code != c.code || !strings.Contains(errs.String(), c.wantErr) || strings.Count(errs.String(), "\n") != 1 {
				t.Errorf("exit code %d, want %d, and one line with %q:\n%s", code, c.code, c.wantErr, errs.String())
			}
		})
	}
}

// A link to a volume that is not mounted is not mistaken for a new directory, for which --init would be the remedy.
func TestServe_DanglingLink(t *testing.T) {
	link, target := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "volume")
	if err := os.Symlink(target, link); err != nil {
		t.Skipf("no symbolic links here: %v", err)
	}
	expect := func(dir, want string) {
		t.Helper()
		var errs bytes.Buffer
		code := run(t.Context(), append([]string{"serve"}, loopbackFlags(dir)...), stdio{in: strings.NewReader(""), out: io.Discard, err: &errs}, nil)
		if code != exit.Usage || !strings.Contains(errs.String(), want) {
			t.Errorf("exit code %d, want %d and %q:\n%s", code, exit.Usage, want, errs.String())
		}
	}

	expect(link, link+" is a symbolic link to "+target)
	expect(link+string(filepath.Separator), link+" is a symbolic link to "+target)
	expect(filepath.Join(link, "henge"), "check that its volume is mounted")

	must.Do(t, os.Mkdir(target, 0o700))
	expect(link, "has no data yet")
}

// A command line that every machine shares cannot contain one machine's address, so it listens on all interfaces. That
// requires a secret; in every other case the default stays on loopback.
func TestServe_DefaultListenAddresses(t *testing.T) {
	const here, all = "127.0.0.1:7420 127.0.0.1:7421 127.0.0.1:7422", ":7420 :7421 :7422"
	for line, want := range map[string]string{
		"--expect 3 --join a:7422 --secret-file s":                      all,
		"--expect 3 --join a:7422 --secret-file s --rpc 127.0.0.1:7421": ":7420 127.0.0.1:7421 :7422",
		"--expect 3 --join a:7422":                                      here,
		"--expect 3 --join a:7422 --secret-file s --init":               here,
		"--join a:7422 --secret-file s":                                 here,

		// Enabling TLS does not open a cluster on loopback, and does not close any other.
		"--expect 3 --join 127.0.0.1:7422 --join localhost:7432 --secret-file s --insecure": here,
		"--auto-manage --join [::1]:7422 --secret-file s --insecure":                        here,
		"--expect 3 --join 127.0.0.1:7422 --join a:7422 --secret-file s --insecure":         all,
		"--expect 3 --join 127.0.0.1:7422 --secret-file s --insecure --require-secret":      all,
		"--expect 3 --join 127.0.0.1:7422 --secret-file s":                                  all,
		"--expect 3 --secret-file s --insecure":                                             all,
	} {
		var f serveFlags
		flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
		f.addFlags(flags)
		must.Do(t, flags.Parse(strings.Fields(line)))
		f.listenOnAllInterfaces(flags)
		if got := strings.Join([]string{f.opts.HTTP, f.opts.RPC, f.opts.Gossip}, " "); got != want {
			t.Errorf("%s: listens on %s, want %s", line, got, want)
		}
	}
}

func TestServe_UnknownConfigKey(t *testing.T) {
	file := filepath.Join(t.TempDir(), "henge.yaml")
	must.Do(t, os.WriteFile(file, []byte("data: /tmp/x\nreplcias: 3\n"), 0o600))
	r := testShell{t: t}.run(exit.Usage, "serve", "--config", file)
	wantContains(t, "standard error", r.err, `"replcias"`, file)
}

// Startup does not wait for an unresponsive DNS server, which is common after a power failure.
func TestServe_UnresponsiveDNS(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()
	unresponsive := &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		c, _ := net.Pipe() // never responds
		return c, nil
	}}
	begin := time.Now()
	if unknown := findUnknownHosts(t.Context(), unresponsive, []string{"n1.example:1", "n2.example:1", "n3.example:1", "127.0.0.1:1"}); len(unknown) > 0 {
		t.Errorf("DNS timeouts were reported as unknown hosts: %v", unknown)
	}
	if took := time.Since(begin); took > 4*resolveTimeout {
		t.Errorf("lookups took %v", took)
	}
}

// A new node starts as long as one seed address resolves, or if it expects its seeds to start with it.
func TestServe_UnresolvableSeed(t *testing.T) {
	for _, flags := range []string{"--join 127.0.0.1:1", "--expect 3"} {
		ctx, cancel := context.WithCancelCause(t.Context())
		args := append(loopbackFlags(t.TempDir()), strings.Fields("--join no-such-host..invalid:1 "+flags)...)
		logs, done := startServe(ctx, strings.NewReader(""), args...)
		waitForLog(t, logs, "node is open", "id")

		cancel(exit.ErrInterrupted)
		if code := <-done; code != exit.OK {
			t.Errorf("%s: exit code %d", flags, code)
		}
	}
}

// readUntilReady reads the log until the node is ready, and then stops reading.
func readUntilReady(t *testing.T, r io.Reader) testShell {
	t.Helper()
	for lines := bufio.NewScanner(r); lines.Scan(); {
		var line struct{ Msg, HTTP string }
		if err := json.Unmarshal(lines.Bytes(), &line); err != nil {
			t.Fatalf("%q: %v", lines.Text(), err)
		}
		if line.Msg == "node is ready" {
			return testShell{t: t, url: "http://" + line.HTTP}
		}
	}
	t.Fatal("the node never became ready")
	return testShell{}
}

// putLarge writes a value that is large enough to log a warning.
func (s testShell) putLarge() {
	s.t.Helper()
	s.runStdin(exit.OK, strings.Repeat("x", request.WarnValue+1), "put", "large", "-")
}

// A blocked log delays neither requests nor shutdown.
func TestServe_BlockedLog(t *testing.T) {
	must.SkipUnlessLong(t)
	ctx, cancel := context.WithCancelCause(t.Context())
	defer cancel(nil)
	logs, done := startServe(ctx, strings.NewReader(""), append(loopbackFlags(t.TempDir()), "--init")...)
	s := readUntilReady(t, logs)
	s.putLarge()
	s.putLarge()
	cancel(exit.ErrInterrupted)
	select {
	case code := <-done:
		if code != exit.OK {
			t.Errorf("exit code %d, want 0", code)
		}
	case <-time.After(20 * time.Second):
		t.Error("shutdown is blocked on the log")
	}
}

// serveArgsEnv makes the test binary run a node with the given arguments.
const serveArgsEnv = "HENGE_TEST_SERVED"

// The node survives when the reader of its stderr goes away, as when journald restarts.
func TestServe_LogReaderExits(t *testing.T) {
	if args := os.Getenv(serveArgsEnv); args != "" {
		os.Exit(int(runWithSignals(strings.Fields(args), stdio{in: os.Stdin, out: os.Stdout, err: os.Stderr}, nil)))
	}
	if runtime.GOOS == "windows" {
		t.Skip("no SIGPIPE on Windows")
	}
	args := append([]string{"serve", "--init", "--log-format", "json"}, loopbackFlags(t.TempDir())...)
	node := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestServe_LogReaderExits$")
	node.Env = append(os.Environ(), serveArgsEnv+"="+strings.Join(args, " "))
	logs := must.Get(node.StderrPipe())(t)
	must.Do(t, node.Start())
	s := readUntilReady(t, logs)
	must.Do(t, logs.Close())
	s.putLarge()
	s.putLarge()
	if strings.Contains(httpGet(t, s.url+"/metrics"), "\nhenge_log_dropped_total 0\n") {
		t.Error("dropped log lines are not counted")
	}
	must.Do(t, node.Process.Signal(syscall.SIGTERM))
	if err := node.Wait(); err != nil && !errors.Is(err, os.ErrClosed) {
		t.Errorf("the node exited with %v", err)
	}
}

// --memory-mib sets Go's soft memory limit, and the size of the memtables.
func TestServe_SetsMemoryLimit(t *testing.T) {
	must.SkipUnlessLong(t)
	const memory = 256
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(math.MaxInt64)) // start without a limit, like a new process
	in, parent := io.Pipe()
	dir := t.TempDir()
	logs, done := startServe(t.Context(), in, append(loopbackFlags(dir), "--init", "--stop-at-eof", "--memory-mib", fmt.Sprint(memory))...)
	shown := httpGet(t, "http://"+waitForLog(t, logs, "node is ready", "http")+"/metrics")
	_, after, found := strings.Cut(shown, "\ngo_gc_gomemlimit_bytes ")
	var limit float64
	if _, err := fmt.Sscan(after, &limit); !found || err != nil || limit >= memory*mib || limit < memory*mib/4 {
		t.Errorf("budget %d MiB: heap limit %.0f MiB (%v)", memory, limit/mib, err)
	}

	// Pebble records its options in the data directory. For this budget's cache, the store's own default is at most 8 MiB.
	files := must.Get(filepath.Glob(filepath.Join(dir, "db", "OPTIONS-*")))(t)
	if len(files) != 1 {
		t.Fatalf("Pebble's options files: %q, want one", files)
	}
	_, after, _ = strings.Cut(string(must.Get(os.ReadFile(files[0]))(t)), "mem_table_size=")
	var memTable int
	if _, err := fmt.Sscan(after, &memTable); err != nil || memTable < 9*mib || memTable > 11*mib {
		t.Errorf("budget %d MiB: memtable of %d bytes, want 9 to 11 MiB (%v)", memory, memTable, err)
	}

	if err := parent.Close(); err != nil {
		t.Fatal(err)
	}
	if code := <-done; code != exit.OK {
		t.Errorf("exit code %d, want 0", code)
	}
}

func TestOffsetClock_FollowsFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "offset")
	set := func(d time.Duration) {
		must.Do(t, os.WriteFile(path, binary.BigEndian.AppendUint64(nil, uint64(d)), 0o600))
	}
	set(time.Hour)
	c := must.Get(openOffsetClock(path))(t)
	for _, want := range []time.Duration{time.Hour, -time.Minute, 0} {
		set(want)
		now := c.Now()
		if off := time.Until(now.Round(0)) - want; off.Abs() > time.Second || time.Until(now).Abs() > time.Second {
			t.Errorf("offset %v: wall clock is off by %v, monotonic clock by %v", want, off, time.Until(now))
		}
	}
	must.Do(t, c.Close())
	if off := time.Until(c.Now().Round(0)); off.Abs() > time.Second {
		t.Errorf("after Close the clock is off by %v, want the last offset", off)
	}
}

func TestOffsetClock_InvalidFile(t *testing.T) {
	short := filepath.Join(t.TempDir(), "short")
	must.Do(t, os.WriteFile(short, []byte("1234567"), 0o600))
	for _, path := range []string{short, short + ".none"} {
		if _, err := openOffsetClock(path); err == nil {
			t.Errorf("%s was accepted", path)
		}
	}
}

//go:build unix

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/ring/secret"
)

// secretFile makes a file with secrets.
func secretFile(t *testing.T, secrets ...string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "henge.secret")
	if err := os.WriteFile(path, []byte(strings.Join(secrets, "\n")+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestASecretMakesAnAuthority(t *testing.T) {
	s := shell{t: t}
	made := s.sh(exit.OK, "secret", "new").out
	file := secretFile(t, strings.TrimSpace(made))
	first, second := s.sh(exit.OK, "ca", "--secret-file", file).out, s.sh(exit.OK, "ca", "--secret-file", file).out
	if !strings.HasPrefix(first, "-----BEGIN CERTIFICATE-----\n") || first != second {
		t.Errorf("the authority is %q, and then %q", first, second)
	}
	if third := s.sh(exit.OK, "ca", "--secret-file", secretFile(t, utf16Of(strings.TrimSpace(made)))).out; third != first {
		t.Errorf("of a file in UTF-16 the authority is %q", third)
	}
	if again := s.sh(exit.OK, "secret", "new").out; again == made {
		t.Error("two secrets are the same")
	}
	bad := secretFile(t, "hunter2")
	for _, args := range [][]string{{"ca"}, {"ca", "--secret-file", bad}, {"status", "--secret-file", bad}, {"status", "--ca", bad}} {
		if r := s.sh(exit.Usage, args...); strings.Contains(r.err, "hunter2") {
			t.Errorf("henge %s shows what the file has: %s", strings.Join(args, " "), r.err)
		}
	}
}

// curl runs curl, and returns what it prints.
func curl(t *testing.T, args ...string) string {
	t.Helper()
	path, err := exec.LookPath("curl")
	if err != nil {
		t.Skip("this machine has no curl")
	}
	out, err := exec.CommandContext(t.Context(), path, append([]string{"--silent", "--show-error", "--max-time", "30"}, args...)...).CombinedOutput() //nolint:gosec // fixed words
	if err != nil {
		t.Errorf("curl %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

func TestASecureLocalClusterSpeaksTLS(t *testing.T) {
	t.Parallel()
	executable := built(t)
	port := freePorts(t, 3)
	dir := filepath.Join(t.TempDir(), "cluster")
	d := runDev(t, executable, dir, 3, port, "--secure")
	first, last := d.nodes[0], d.nodes[2]
	want(t, "the first node", first.URL, "https://")
	s := shell{t: t, url: first.URL}
	s.sh(exit.OK, "put", "stone", "stands", "--ca", first.CA, "--token-file", first.TokenFile)
	want(t, "get", s.sh(exit.OK, "get", "stone", "--secret-file", first.SecretFile, "--url", last.URL).out, "stands")
	want(t, "get by an unknown authority", s.sh(exit.Usage, "get", "stone").err, "--ca")
	s.sh(exit.Usage, "put", "stone", "falls")
	status := s.sh(exit.OK, "status", "--secret-file", first.SecretFile).out
	if want(t, "status", status, "All keys can be read and written."); strings.Contains(status, "STRANGERS") || strings.Contains(status, "no answer") {
		t.Errorf("status of a cluster with a secret:\n%s", status)
	}
	const path = "/v1/buckets/default/keys/stone"
	token, err := os.ReadFile(first.TokenFile)
	if err != nil {
		t.Fatal(err)
	}
	bearer := "Authorization: Bearer " + strings.TrimSpace(string(token))
	want(t, "curl", curl(t, "--cacert", first.CA, "-H", bearer, last.URL+path), "stands")
	want(t, "curl without a token", curl(t, "-i", "--cacert", first.CA, last.URL+path), "401 Unauthorized")
	want(t, "curl without TLS", curl(t, "-i", strings.Replace(last.URL, "https", "http", 1)+path), "400 Bad Request", "https://")
	want(t, "a put without TLS", s.with("", "put", "stone", "falls", "--url", strings.Replace(last.URL, "https", "http", 1)).err, "https")
	want(t, "metrics", curl(t, "--cacert", first.CA, "-H", bearer, first.URL+"/metrics"), "henge_certificate_expiry_seconds 7.7", "henge_exposed 0")
	page := fmt.Sprintf("http://127.0.0.1:%d", port+3) // it has the rights of an administrator
	want(t, "the view of the page", curl(t, page+"/v1/cluster/view"), "All keys can be read and written.", `"name":"n3"`)
	want(t, "a put of the page", curl(t, "-i", "-X", "PUT", "--data", "falls", "-H", "Henge-Dev: 1", page+"/dev/any"+path), "204 No Content")
	want(t, "a get of the page", curl(t, page+path), "falls")
	if state := d.end(os.Interrupt); !state.Success() {
		t.Errorf("after Ctrl-C henge dev ended with %s, want 0", state)
	}
	d.childless()
}

// traffic is a load whose every request must succeed.
type traffic struct {
	c      *client.Client
	end    context.CancelFunc
	done   sync.WaitGroup
	served atomic.Int64
	failed atomic.Pointer[error]
}

func startTraffic(t *testing.T, o client.Options) *traffic {
	t.Helper()
	c, err := client.New(o)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	l := &traffic{c: c, end: cancel}
	for i := range 8 {
		l.done.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				key, value := fmt.Sprintf("k%d-%d", i, n%50), fmt.Appendf(nil, "v%d", n)
				_, err := c.Bucket("default").Put(context.WithoutCancel(ctx), key, value, henge.WriteOptions{})
				if err == nil {
					_, err = c.Bucket("default").Get(context.WithoutCancel(ctx), key, henge.ReadOptions{})
				}
				if err != nil {
					l.failed.CompareAndSwap(nil, &err)
				}
				l.served.Add(2)
				time.Sleep(2 * time.Millisecond) // the nodes need the processors too
			}
		})
	}
	return l
}

// stop ends the load, and fails the test if any of its requests has failed.
func (l *traffic) stop(t *testing.T, what string) {
	t.Helper()
	l.end()
	l.done.Wait()
	if err := l.c.Close(); err != nil {
		t.Error(err)
	}
	if err := l.failed.Load(); err != nil {
		t.Errorf("%s: of %d requests, the first that failed: %v", what, l.served.Load(), *err)
	}
	t.Logf("%s: %d requests", what, l.served.Load())
}

func TestAClusterIsGivenASecretNodeByNodeUnderLoad(t *testing.T) {
	t.Parallel()
	dir, text := t.TempDir(), secret.New()
	file := secretFile(t, text)
	config := func(node int) string { return filepath.Join(dir, fmt.Sprintf("n%d.yaml", node)) }
	for i := range 3 {
		if err := os.WriteFile(config(i), []byte("log-level: info\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c := cluster.Run(t, cluster.Options{Binary: built(t), Each: func(node int) []string { return []string{"--config", config(node)} }})
	var plain, secure []string
	for _, n := range c.Nodes() {
		plain, secure = append(plain, n.URL), append(secure, strings.Replace(n.URL, "http:", "https:", 1))
	}
	s := shell{t: t, url: plain[0]}
	load := startTraffic(t, client.Options{URLs: plain})
	for i, n := range c.Nodes() {
		if i == 1 { // one node is left out: the others must not shut it out
			for _, url := range plain[:2] { // with the secret, and without it
				s := shell{t: t, url: url}
				want(t, "too early", s.with("", "settings", "set", "plain_peers=off").err, "these do not", "n2", "n3")
			}
		}
		if err := os.WriteFile(config(i), []byte("secret-file: "+file+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := n.Stop(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := n.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	cluster.Eventually(t, patience, "status names all three", func() (bool, string) { // n3 may be ready before n1 hears of it
		out := s.with("", "status").out
		return strings.Contains(out, "OPEN TO STRANGERS: n1, n2, n3") && strings.Contains(out, "plain_peers=off"), out
	})

	parsed, err := secret.Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	covered := startTraffic(t, client.Options{URLs: secure, Roots: parsed.Roots()})
	load.stop(t, "without TLS")
	s = shell{t: t, url: secure[0]}
	cluster.Eventually(t, patience, "plain_peers=off", func() (bool, string) { // until gossip tells of all three
		r := s.with("", "settings", "set", "plain_peers=off", "--secret-file", file)
		return r.code == exit.OK, r.err
	})
	time.Sleep(time.Second) // of load
	covered.stop(t, "under TLS")
	want(t, "status at the end", s.sh(exit.OK, "status", "--secret-file", file).out, "OPEN TO STRANGERS: n1, n2, n3: clients need no token")
	s.sh(exit.OK, "settings", "set", "anonymous=none", "--secret-file", file)
	if out := s.sh(exit.OK, "status", "--secret-file", file).out; strings.Contains(out, "STRANGERS") {
		t.Errorf("once clients need a token too:\n%s", out)
	}
	response, err := http.Get(plain[0] + "/readyz") //nolint:gosec // our own
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close() //nolint:errcheck // was only read
	if body, err := io.ReadAll(response.Body); err != nil || response.StatusCode != http.StatusBadRequest || !strings.Contains(string(body), "https://") {
		t.Errorf("a plain client hears %s %q, %v", response.Status, body, err)
	}
}

// A node with another secret is refused, and both sides say why, once.
func TestAnotherSecretIsNamedOnBothSides(t *testing.T) {
	must.HaveTime(t)
	t.Parallel()
	logs := make([]*lockedBuffer, 2)
	ctx, cancel := context.WithCancelCause(t.Context())
	var done []<-chan exit.Code
	var seed string
	for i, args := range [][]string{{"--init"}, {"--join", ""}} {
		if i > 0 {
			args[1] = seed
		}
		logs[i] = &lockedBuffer{}
		out, code := starter(ctx, strings.NewReader(""), append(append(loopback(t.TempDir()), "--secret-file", secretFile(t, secret.New())), args...)...)
		seed = logged(t, io.TeeReader(out, logs[i]), "node is open", "gossip")
		done = append(done, code)
	}
	const line = "different secret"
	cluster.Eventually(t, patience, "a line on both sides", func() (bool, string) {
		return strings.Contains(logs[0].String(), line) && strings.Contains(logs[1].String(), line), logs[0].String() + logs[1].String()
	})
	time.Sleep(2 * time.Second) // in which the second node tries again several times
	cancel(exit.ErrInterrupted)
	for i, code := range done {
		<-code
		warned := 0
		for text := range strings.SplitSeq(logs[i].String(), "\n") {
			var entry struct{ Msg string }
			if json.Unmarshal([]byte(text), &entry) == nil && strings.Contains(entry.Msg, line) {
				warned++
			}
		}
		if warned != 1 {
			t.Errorf("node %d says it %d times:\n%s", i, warned, logs[i])
		}
	}
}

// lockedBuffer is a log that is read while it is written.
type lockedBuffer struct {
	mu sync.Mutex
	b  strings.Builder
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

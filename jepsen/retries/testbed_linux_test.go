//go:build long

package retries

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/subprocess"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/jepsen/internal/nemesis"
	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
	"github.com/hengedb/henge/jepsen/internal/nemesis/tap"
)

func TestMain(m *testing.M) { os.Exit(cluster.Main(m)) }

// The network namespaces: three for nodes, and one for HAProxy and the applications.
const (
	faulty = iota
	healthy
	third
	proxy
)

// testbed is a cluster behind HAProxy.
type testbed struct {
	nodes   []*cluster.Node
	links   *link.Table
	network *tap.Network
}

func newTestbed(t *testing.T) *testbed {
	must.SkipUnlessLong(t)
	if f := nemesis.Look(t.Context(), t.TempDir()).Find(nemesis.Network); !f.Able {
		t.Skipf("this host has no network namespaces: %s", f.Why)
	}
	if _, err := exec.LookPath("haproxy"); err != nil {
		t.Skip(err)
	}
	binary := os.Getenv("HENGE_BINARY")
	if binary == "" {
		binary = cluster.Built(t)
	}

	b := &testbed{links: link.NewTable(1, proxy+1)}
	b.network = must.Get(tap.New(b.links))(t)
	t.Cleanup(func() { must.Do(t, b.network.Close()) })
	b.nodes = cluster.Run(t, cluster.Options{Binary: binary, Network: b.network}).Nodes()
	b.startProxy(t)
	return b
}

// proxyAddress returns the address at which HAProxy forwards to a node.
func (b *testbed) proxyAddress(node int) string { return b.network.Address(proxy, node) }

func (b *testbed) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return b.network.Dial(ctx, proxy, network, addr)
}

func (b *testbed) startProxy(t *testing.T) {
	const config = `global
  maxconn 1000
defaults
  mode http
  timeout connect 3m
  timeout client 3m
  timeout server 3m
listen faulty
  bind %s
  server node %s
listen healthy
  bind %s
  server node %s
`
	path := filepath.Join(t.TempDir(), "haproxy.cfg")
	must.Do(t, os.WriteFile(path, fmt.Appendf(nil, config,
		b.proxyAddress(faulty), b.network.Address(faulty, cluster.HTTP), b.proxyAddress(healthy), b.network.Address(healthy, cluster.HTTP)), 0o600))

	// The shell stops HAProxy when its standard input closes, which it does even if this process is killed.
	child := must.Get(subprocess.Start(subprocess.Options{
		Path: "/bin/sh", Args: []string{"-c", `haproxy -db -f "$0" & read _; kill $!; wait`, path},
		Start: func(cmd *exec.Cmd) error { return b.network.Start(proxy, cmd) },
	}))(t)
	t.Cleanup(func() { must.Do(t, child.Stop(time.Minute)) })

	cluster.Eventually(t, time.Minute, "HAProxy listens", func() (bool, string) {
		conn, err := b.dial(t.Context(), "tcp", b.proxyAddress(healthy))
		return err == nil && conn.Close() == nil, fmt.Sprint(err)
	})
}

// cut drops all packets between the faulty node and the given namespaces.
func (b *testbed) cut(t *testing.T, others ...int) {
	for _, pair := range link.Split([]int{faulty}, others) {
		must.Do(t, b.links.Set(pair, link.State{Cut: true}))
	}
}

// router is the applications' HTTP transport. It sends first attempts to the faulty node and withholds their responses,
// and sends retries to a healthy one. It keeps abandoned requests open, to tell when the faulty node has handled them.
type router struct {
	*testbed
	transport   http.Transport
	awaitsNode  bool // a first attempt fails only once the faulty node has handled it
	storesAlone bool // first attempts have w=1, as if their coordinator had not yet noticed that it is cut off

	abandoned sync.WaitGroup
	answered  atomic.Int32 // first attempts to which the faulty node has responded
	stored    atomic.Int32 // those that it has acknowledged
}

func (rt *router) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Header.Get(wire.RetryAge) != "" || strings.HasSuffix(r.URL.Path, warmUpKey) {
		return rt.transport.RoundTrip(r)
	}

	first := r.Clone(context.Background())
	first.URL.Host = rt.proxyAddress(faulty)
	if rt.storesAlone && !strings.Contains(r.URL.Path, "linearizable") {
		first.URL.RawQuery = "w=1"
	}
	body, err := io.ReadAll(r.Body)
	if err := errors.Join(err, r.Body.Close()); err != nil {
		return nil, err
	}
	first.Body = io.NopCloser(bytes.NewReader(body))
	delivered := make(chan struct{})
	rt.abandoned.Go(func() {
		defer close(delivered)
		rt.deliver(first)
	})

	var timeout <-chan time.Time
	if !rt.awaitsNode {
		timeout = time.After(time.Second)
	}
	select {
	case <-r.Context().Done():
	case <-delivered:
	case <-timeout:
	}
	return nil, os.ErrDeadlineExceeded
}

// deliver sends a first attempt, and counts its response. The test fails if one is missing.
func (rt *router) deliver(r *http.Request) {
	response, err := rt.transport.RoundTrip(r)
	if err != nil {
		return
	}
	_, err = io.Copy(io.Discard, response.Body)
	isFromNode := response.Header.Get("Content-Type") != "text/html"
	if errors.Join(err, response.Body.Close()) == nil && isFromNode {
		rt.answered.Add(1)
	}
	if response.StatusCode == http.StatusNoContent {
		rt.stored.Add(1)
	}
}

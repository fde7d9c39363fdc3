package integration

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
)

// delayedNetwork delays everything that one host receives, by a duration that depends on the time of arrival.
type delayedNetwork struct {
	rpc.Network
	delay func() time.Duration
}

func (n delayedNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return n.wrap(n.Network.Dial(ctx, addr))
}

func (n delayedNetwork) Listen(addr string) (net.Listener, error) {
	l, err := n.Network.Listen(addr)
	return delayedListener{l, n}, err
}

type delayedListener struct {
	net.Listener
	network delayedNetwork
}

func (l delayedListener) Accept() (net.Conn, error) { return l.network.wrap(l.Listener.Accept()) }

type delayedConn struct {
	net.Conn
	received *io.PipeReader
}

func (c delayedConn) Read(p []byte) (int, error) { return c.received.Read(p) }

func (c delayedConn) Close() error {
	_ = c.received.Close() // always nil
	return c.Conn.Close()
}

func (n delayedNetwork) wrap(conn net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err
	}
	type packet struct {
		data []byte
		due  time.Time
	}
	inFlight := make(chan packet, 1024)
	r, w := io.Pipe()
	go func() {
		defer close(inFlight)
		for buf := make([]byte, 4096); ; {
			size, err := conn.Read(buf)
			if err != nil {
				return
			}
			inFlight <- packet{bytes.Clone(buf[:size]), time.Now().Add(n.delay())}
		}
	}()
	go func() {
		for p := range inFlight {
			time.Sleep(time.Until(p.due))
			_, _ = w.Write(p.data) // fails only once the connection is closed
		}
		_ = w.Close() // always nil
	}()
	return delayedConn{conn, r}, nil
}

// withDelayedNode runs f on a cluster whose node n3 receives with a delay while the flag is set.
func withDelayedNode(t *testing.T, size int, delay func() time.Duration, f func(t *testing.T, c *testCluster, delayed *atomic.Bool)) {
	t.Helper()
	var delayed atomic.Bool
	withClusterOptions(t, size, func(o *henge.Options) {
		if o.Seams.Seed = 1 + uint64(o.Name[1]); o.Name == "n3" {
			o.Seams.Network = delayedNetwork{o.Seams.Network, func() time.Duration {
				if delayed.Load() {
					return delay()
				}
				return 0
			}}
		}
	}, func(t *testing.T, c *testCluster) {
		time.Sleep(time.Minute)
		checkVerdict(t, "n1", c.view(0), []string{anyNodeMayStop})
		delayed.Store(true)
		f(t, c, &delayed)
		delayed.Store(false)
		time.Sleep(2 * time.Second) // drain the delayed packets
	})
}

const anyNodeMayStop = "Any node may be switched off"

// stalls is the delay of a node that runs for only the first 100 ms of each second.
func stalls() time.Duration {
	if into := time.Duration(time.Now().Nanosecond()); into > 100*time.Millisecond {
		return time.Second - into
	}
	return 0
}

func TestView_SlowNode(t *testing.T) {
	withDelayedNode(t, 4, stalls, func(t *testing.T, c *testCluster, delayed *atomic.Bool) {
		time.Sleep(30 * time.Second)
		for look := range 20 {
			v := c.view(look % 2)
			checkVerdict(t, "a healthy node", v, []string{allAvailable, "n3 is slow"}, anyNodeMayStop, "n1 is", "n2 is", "n4 is", "Start", "--expel", "reach")
			if d := v.Verdict.Degraded; len(d) != 1 || d[0].Node != c.nodes[2].ID() || d[0].Latency < 300*time.Millisecond {
				t.Fatalf("degraded: %+v, want only n3, with the latency that its peers see", d)
			}
			time.Sleep(1137 * time.Millisecond)
		}
		if gatherMetrics(t, c.nodes[0])["henge_alarm"] != 1 {
			t.Error("henge_alarm is not set")
		}
		delayed.Store(false)
		time.Sleep(30 * time.Second)
		checkVerdict(t, "n1", c.view(0), []string{anyNodeMayStop}, "slow")
	})
}

// The failure detector often has a slow node as down, but the node can still hand over its data.
func TestPlan_SlowNodeNeedNotBeExpelled(t *testing.T) {
	withDelayedNode(t, 4, func() time.Duration { return 2 * time.Second }, func(t *testing.T, c *testCluster, _ *atomic.Bool) {
		must.Do(t, c.nodes[0].Stage(t.Context(), henge.LayoutStep{Verb: ring.VerbRemove, Node: "n3"}))
		c.view(0) // its status request and probe time out, which marks n3 down
		if plan := must.Get(c.nodes[0].Plan(t.Context()))(t); len(plan.Refusals) > 0 {
			t.Errorf("the plan is refused: %q", plan.Refusals)
		}
	})
}

func TestView_DistantNodeIsHealthy(t *testing.T) {
	withDelayedNode(t, 3, func() time.Duration { return 220 * time.Millisecond }, func(t *testing.T, c *testCluster, _ *atomic.Bool) {
		for range 60 {
			if v := c.view(0); v.Verdict.Degraded != nil {
				t.Fatal(verdictText(v))
			}
			time.Sleep(2 * time.Second)
		}
		checkVerdict(t, "n1", c.view(0), []string{anyNodeMayStop})
	})
}

func TestView_LinkTooLongForTimeout(t *testing.T) {
	withDelayedNode(t, 3, func() time.Duration { return 400 * time.Millisecond }, func(t *testing.T, c *testCluster, _ *atomic.Bool) {
		time.Sleep(time.Minute)
		checkVerdict(t, "n1", c.view(0), []string{"n3 takes 400 ms, too long for the request timeout of 1s", "henge settings set timeout_ms=2000"}, anyNodeMayStop, "is slow")
		must.Get(c.nodes[0].SetSettings(t.Context(), func(s ring.Settings) (ring.Settings, error) { s.TimeoutMillis = 2000; return s, nil }))(t)
		time.Sleep(5 * time.Second)
		checkVerdict(t, "n1", c.view(0), []string{anyNodeMayStop}, "too long")
	})
}

func TestView_CrashLoop(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		restart := func(i int, disk vfs.FS) {
			c.close(i)
			c.disks[i] = disk
			c.open(i)
			c.waitReady()
			time.Sleep(12 * time.Second)
		}
		for i := range 12 { // four rolling restarts
			restart(i%3, c.disks[i%3])
		}
		for range 3 {
			checkVerdict(t, "n1", c.view(0), []string{anyNodeMayStop})
			image := vfs.NewMem() // the disk of a running node is what a crash leaves
			must.Get(vfs.Clone(c.disks[2], image, "node", "node"))(t)
			restart(2, image)
		}
		checkVerdict(t, "n1", c.view(0), []string{"n3 keeps restarting: it has crashed 3 times in 15 minutes"}, anyNodeMayStop)
		time.Sleep(request.CrashWindow)
		checkVerdict(t, "n1", c.view(0), []string{anyNodeMayStop}, "restarting")
	})
}

func TestView_ExpiringToken(t *testing.T) {
	var log bytes.Buffer
	withClusterOptions(t, 1, func(o *henge.Options) { o.Logger = slog.New(slog.NewTextHandler(&log, nil)) }, func(t *testing.T, c *testCluster) {
		time.Sleep(10 * time.Second)
		expires := time.Now().Add(14*24*time.Hour + time.Minute)
		must.Get(c.nodes[0].SetSettings(t.Context(), func(s ring.Settings) (ring.Settings, error) {
			s.Tokens = &ring.Tokens{{Name: "till", Hash: make([]byte, 32), Rights: []ring.Grant{{Can: []string{"read"}}}, Expires: expires.UnixMilli()}}
			return s, nil
		}))(t)
		checkVerdict(t, "n1", c.view(0), nil, "till")
		time.Sleep(10 * time.Minute)
		checkVerdict(t, "n1", c.view(0), []string{"Token till expires in 14 days", "henge token rotate till"})
		if gatherMetrics(t, c.nodes[0])["henge_alarm"] != 1 {
			t.Error("henge_alarm is not set")
		}
		c.close(0)
		if n := strings.Count(log.String(), "kind=token name=till"); n != 1 {
			t.Errorf("%d warnings in the log, want 1:\n%s", n, &log)
		}
	})
}

// A token with a short lifetime raises the alarm only in the last third of it.
func TestView_ShortLivedToken(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		time.Sleep(10 * time.Second)
		put := httptest.NewRequestWithContext(t.Context(), http.MethodPut, "http://localhost/v1/tokens/till", strings.NewReader(`{"rights":[{"can":["metrics"]}],"ttl":"3m"}`))
		response := httptest.NewRecorder()
		if c.nodes[0].Handler().ServeHTTP(response, put); response.Code != http.StatusOK {
			t.Fatalf("create token: %d %s", response.Code, response.Body)
		}
		time.Sleep(110 * time.Second)
		checkVerdict(t, "n1", c.view(0), nil, "till")
		early := gatherMetrics(t, c.nodes[0])["henge_alarm"]
		time.Sleep(20 * time.Second)
		checkVerdict(t, "n1", c.view(0), []string{"Token till expires in"})
		if late := gatherMetrics(t, c.nodes[0])["henge_alarm"]; early != 0 || late != 1 {
			t.Errorf("henge_alarm is %v and then %v, want 0 and 1", early, late)
		}
	})
}

func TestOpen_WarnsOfIgnoredLayoutOptions(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		for _, tc := range []struct{ partitions, replicas, warnings int }{{0, 0, 0}, {64, 3, 0}, {256, 0, 1}, {128, 5, 2}} {
			var log bytes.Buffer
			c.configure = func(o *henge.Options) {
				o.Partitions, o.Replicas, o.Logger = tc.partitions, tc.replicas, slog.New(slog.NewTextHandler(&log, nil))
			}
			if c.nodes[0] != nil {
				c.close(0)
			}
			c.open(0)
			c.close(0)
			if n := strings.Count(log.String(), "ignoring new"); n != tc.warnings {
				t.Errorf("%+v: the log is\n%s", tc, &log)
			}
		}
	})
}

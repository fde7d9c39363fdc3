//go:build unix && long

package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/roster"
)

// These correspond to the flags in which the two manifests differ.
var (
	statefulSetConfig = config{shutdownWait: 59 * time.Minute}
	deploymentConfig  = config{shutdownWait: 19 * time.Minute, node: henge.Options{LeaveOnShutdown: true}}
)

// podSet runs copies of the service in virtual time, with a new address for every start.
type podSet struct {
	t      *testing.T
	config config
	net    *lab.Network
	roster roster.Roster
	client *http.Client

	pods   map[string]*runningPod
	starts int
	keys   int // the number of acknowledged keys
}

type runningPod struct {
	ip      string
	volume  vfs.FS
	sigterm context.CancelFunc
	exited  chan error
}

func withPods(t *testing.T, c config, f func(s *podSet)) {
	must.SkipUnlessLong(t)
	synctest.Test(t, func(t *testing.T) {
		s := &podSet{t: t, config: c, net: lab.NewNetwork(1), pods: make(map[string]*runningPod)}
		host := s.net.Host("client")
		dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return host.Dial(ctx, addr) }
		s.client = &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}

		defer func() {
			for _, p := range s.pods {
				p.sigterm()
			}
			time.Sleep(5 * time.Minute) // until the pods have exited, and outstanding timers have fired
		}()
		f(s)
	})
}

// allSeedsRespond is the gossip of a pod whose DNS name lists only running pods.
type allSeedsRespond struct{ *roster.Member }

func (allSeedsRespond) Seeds() (untried, unreachable []string, cluster string) { return nil, nil, "" }

// start starts a pod, waits until it is ready, and then uses it.
func (s *podSet) start(name string, volume vfs.FS) {
	s.t.Helper()
	s.starts++
	p := &runningPod{ip: fmt.Sprint("ip", s.starts), volume: volume, exited: make(chan error, 1)}
	s.pods[name] = p
	host := s.net.Host(p.ip)

	c := s.config
	c.dataDir = "/data"
	c.node = henge.Options{
		Name: name, RPC: p.ip + ":7421", Gossip: p.ip + ":7422", Join: []string{"carts-nodes:7422"},
		AutoManage: true, LeaveOnShutdown: c.node.LeaveOnShutdown, Partitions: 16, CacheBytes: 1 << 20, Logger: slog.New(slog.DiscardHandler),
	}
	c.node.Seams = henge.Seams{FS: volume, Network: host, Seed: uint64(s.starts), Membership: func(self ring.Peer) (replication.Membership, error) {
		return allSeedsRespond{s.roster.Join(self)}, nil
	}}

	var ctx context.Context
	ctx, p.sigterm = context.WithCancel(s.t.Context())
	listener := must.Get(host.Listen(p.ip + ":80"))(s.t)
	service := must.Get(openService(ctx, c, listener))(s.t)
	go func() { p.exited <- errors.Join(service.serve(ctx, nil), service.close()) }()

	for began := time.Now(); ; time.Sleep(2 * time.Second) {
		status, reason := s.send(p, http.MethodGet, "/readyz")
		if status == http.StatusOK {
			break
		}
		if time.Since(began) > 10*time.Minute {
			s.t.Fatalf("%s is not ready: %s", name, reason)
		}
	}
	s.putAndReadAll(p)
}

// stop sends SIGTERM to a pod, and returns its volume once it has exited.
func (s *podSet) stop(name string) vfs.FS {
	s.t.Helper()
	p := s.pods[name]
	delete(s.pods, name)
	p.sigterm()
	must.Do(s.t, <-p.exited)
	return p.volume
}

func (s *podSet) putAndReadAll(p *runningPod) {
	s.t.Helper()
	if status, body := s.send(p, http.MethodPut, fmt.Sprintf("/carts/%d/a?item=apple&quantity=1", s.keys)); status != http.StatusNoContent {
		s.t.Fatalf("put: %s", body)
	}
	s.keys++

	for key := range s.keys {
		if status, body := s.send(p, http.MethodGet, fmt.Sprint("/carts/", key)); status != http.StatusOK {
			s.t.Fatalf("get %d: %s", key, body)
		}
	}
}

func (s *podSet) send(p *runningPod, method, path string) (status int, body string) {
	s.t.Helper()
	req := must.Get(http.NewRequestWithContext(s.t.Context(), method, "http://"+p.ip+path, nil))(s.t)
	resp, err := s.client.Do(req)
	if err != nil {
		s.t.Fatal(err)
	}
	text, err := io.ReadAll(resp.Body)
	must.Do(s.t, errors.Join(err, resp.Body.Close()))
	return resp.StatusCode, strings.TrimSpace(string(text))
}

// A StatefulSet keeps its keys while it grows from one pod, is updated, and loses a volume.
func TestService_StatefulSet(t *testing.T) {
	withPods(t, statefulSetConfig, func(s *podSet) {
		names := []string{"carts-0", "carts-1", "carts-2"}
		for _, name := range names {
			s.start(name, vfs.NewMem())
		}
		for _, name := range names {
			s.start(name, s.stop(name))
		}

		s.stop("carts-0")
		s.start("carts-0", vfs.NewMem())
	})
}

// A Deployment keeps its keys through a rollout that replaces every pod and every volume.
func TestService_Deployment(t *testing.T) {
	withPods(t, deploymentConfig, func(s *podSet) {
		for i := range 3 {
			s.start(fmt.Sprint("carts-old-", i), vfs.NewMem())
		}
		for i := range 3 {
			s.start(fmt.Sprint("carts-new-", i), vfs.NewMem())
			s.stop(fmt.Sprint("carts-old-", i))
		}
		s.putAndReadAll(s.pods["carts-new-0"])
	})
}

// A pod of the StatefulSet keeps serving after SIGTERM until another pod that is down has returned.
func TestService_WaitsForDownPod(t *testing.T) {
	withPods(t, statefulSetConfig, func(s *podSet) {
		for i := range 3 {
			s.start(fmt.Sprint("carts-", i), vfs.NewMem())
		}
		volume := s.stop("carts-0")

		s.pods["carts-2"].sigterm()
		time.Sleep(5 * time.Minute)
		s.putAndReadAll(s.pods["carts-2"])

		s.start("carts-0", volume)
		s.stop("carts-2")
	})
}

// A pod of the Deployment waits for a successor that starts later than the ten minutes that Drain allows by default.
func TestService_WaitsForSuccessor(t *testing.T) {
	withPods(t, deploymentConfig, func(s *podSet) {
		for i := range 3 {
			s.start(fmt.Sprint("carts-old-", i), vfs.NewMem())
		}

		s.pods["carts-old-0"].sigterm()
		time.Sleep(15 * time.Minute)
		s.start("carts-new", vfs.NewMem())
		s.stop("carts-old-0")
	})
}

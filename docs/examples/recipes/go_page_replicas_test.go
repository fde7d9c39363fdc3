package recipes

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
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/lab"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/roster"
)

// The functions before the type podSet are the recipes of docs/embedded-service.md for Kubernetes.

func runReplica(ctx context.Context, options henge.Options, l net.Listener, app func(*henge.Node) http.Handler) error {
	node, err := henge.Open(ctx, "/data", options)
	if err != nil {
		return err
	}

	mux := http.NewServeMux()
	mux.Handle("/", app(node))
	mux.HandleFunc("GET /ready", func(w http.ResponseWriter, _ *http.Request) {
		if err := node.CheckJoined(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	server := &http.Server{Handler: mux}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(l) }()

	shutdown := context.WithoutCancel(ctx) // the pod's grace period limits it
	select {
	case <-ctx.Done(): // SIGTERM
		wait, cancel := context.WithTimeout(shutdown, 59*time.Minute)
		defer cancel()
		err = node.AwaitSafeToStop(wait) // holds a rollout while another pod is down
		err = errors.Join(err, node.Drain(shutdown))
	case <-node.Done(): // exit, so that the pod is restarted
		err = node.Err()
	case err = <-failed:
	}
	return errors.Join(err, server.Shutdown(shutdown), node.Close())
}

func statefulSetOptions(podName, podIP string) henge.Options {
	return henge.Options{
		Name: podName, SecretFile: "/secret/secret", Logger: slog.Default(),
		HTTP: net.JoinHostPort(podIP, "7420"), RPC: net.JoinHostPort(podIP, "7421"), Gossip: net.JoinHostPort(podIP, "7422"),
		Join: []string{"shop-nodes:7422"}, AutoManage: true,
	}
}

func deploymentOptions(podName, podIP string) henge.Options {
	options := statefulSetOptions(podName, podIP)
	options.LeaveOnShutdown = true
	return options
}

// podSet runs runReplica in virtual time, with a new address for every start.
type podSet struct {
	t       *testing.T
	options func(podName, podIP string) henge.Options
	net     *lab.Network
	roster  roster.Roster
	client  *http.Client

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

func withPods(t *testing.T, options func(podName, podIP string) henge.Options, f func(s *podSet)) {
	must.SkipUnlessLong(t)
	synctest.Test(t, func(t *testing.T) {
		s := &podSet{t: t, options: options, net: lab.NewNetwork(1), pods: make(map[string]*runningPod)}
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

	options := s.options(name, p.ip)
	options.SecretFile = ""
	options.Logger = nil
	options.Partitions = 16
	options.CacheBytes = 1 << 20
	options.Seams = henge.Seams{FS: volume, Network: host, Seed: uint64(s.starts), Membership: func(self ring.Peer) (replication.Membership, error) {
		return allSeedsRespond{s.roster.Join(self)}, nil
	}}

	var ctx context.Context
	ctx, p.sigterm = context.WithCancel(s.t.Context())
	listener := must.Get(host.Listen(p.ip + ":80"))(s.t)
	go func() { p.exited <- runReplica(ctx, options, listener, newKeyApp) }()

	for began := time.Now(); ; time.Sleep(2 * time.Second) {
		status, reason := s.send(p, http.MethodGet, "/ready")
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
	if status, body := s.send(p, http.MethodPut, fmt.Sprint("/", s.keys)); status != http.StatusOK {
		s.t.Fatalf("put: %s", body)
	}
	s.keys++

	for key := range s.keys {
		if status, body := s.send(p, http.MethodGet, fmt.Sprint("/", key)); status != http.StatusOK {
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

// newKeyApp returns an application that puts or gets the key in the path.
func newKeyApp(node *henge.Node) http.Handler {
	bucket := node.Bucket("default")
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var err error
		if r.Method == http.MethodPut {
			_, err = bucket.Put(r.Context(), r.URL.Path, []byte("value"), henge.WriteOptions{})
		} else {
			_, err = bucket.Get(r.Context(), r.URL.Path, henge.ReadOptions{})
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
		}
	})
}

// A StatefulSet keeps its keys while it grows from one pod, is updated, and loses a volume.
func TestGoPage_StatefulSet(t *testing.T) {
	withPods(t, statefulSetOptions, func(s *podSet) {
		names := []string{"shop-0", "shop-1", "shop-2"}
		for _, name := range names {
			s.start(name, vfs.NewMem())
		}
		for _, name := range names {
			s.start(name, s.stop(name))
		}

		s.stop("shop-0")
		s.start("shop-0", vfs.NewMem())
	})
}

// A Deployment keeps its keys through a rollout that replaces every pod and every volume.
func TestGoPage_Deployment(t *testing.T) {
	withPods(t, deploymentOptions, func(s *podSet) {
		for i := range 3 {
			s.start(fmt.Sprint("shop-old-", i), vfs.NewMem())
		}
		for i := range 3 {
			s.start(fmt.Sprint("shop-new-", i), vfs.NewMem())
			s.stop(fmt.Sprint("shop-old-", i))
		}
		s.putAndReadAll(s.pods["shop-new-0"])
	})
}

package gossip

import (
	"context"
	"net"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// testDNS is a name server that responds after a delay.
type testDNS struct {
	delay time.Duration

	mu      sync.Mutex // guards the fields below
	records map[string][]string
	lookups int
}

func (d *testDNS) set(host string, ips ...string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.records == nil {
		d.records = make(map[string][]string)
	}
	d.records[host] = ips
}

func (d *testDNS) lookup(ctx context.Context, host string) (ips []net.IPAddr, err error) {
	d.mu.Lock()
	d.lookups++
	for _, ip := range d.records[host] {
		ips = append(ips, net.IPAddr{IP: net.ParseIP(ip)})
	}
	d.mu.Unlock()

	if err := sleep(ctx, d.delay); err != nil {
		return nil, err
	}
	if len(ips) == 0 {
		return nil, &net.DNSError{Name: host, Err: "no such host", IsNotFound: true}
	}
	return ips, nil
}

func withDNS(d *testDNS) func(*Options) { return func(o *Options) { o.lookup = d.lookup } }

// An address resolves if it has an IP address, whether or not a node listens there.
func TestResolver_CanResolve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dns := &testDNS{}
		dns.set("replicas", "10.0.0.1")
		dns.set("stopped", "10.0.0.9")
		w := newTestCluster(t)
		w.startAll(1, withSeeds("replicas:7422"), withDNS(dns))

		for addr, want := range map[string]bool{"stopped:7422": true, "stopped": true, "10.0.0.9:7422": true, "unknown:7422": false} {
			if got := w.open[1].CanResolve(addr); got != want {
				t.Errorf("CanResolve(%q) = %v", addr, got)
			}
		}
	})
}

// Nodes find each other by name although every lookup takes longer than a round waits for it, as it does if the first
// name server is down. The rounds do not multiply the lookups.
func TestResolver_SlowNameServer(t *testing.T) {
	for _, delay := range []time.Duration{5 * time.Second, 30 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			dns := &testDNS{delay: delay}
			dns.set("replicas", "10.0.0.1", "10.0.0.2")
			w := newTestCluster(t)
			w.startAll(2, withSeeds("replicas:7422"), withDNS(dns))

			dns.mu.Lock()
			lookups := dns.lookups
			dns.mu.Unlock()
			if lookups > 4 {
				t.Errorf("two nodes made %d lookups of %v each", lookups, delay)
			}
			if self, other := w.open[1].At("replicas:7422"); !self || !other {
				t.Errorf("the name leads to this node: %v, and to another: %v", self, other)
			}
		})
	}
}

// A failed lookup replaces the previous answer, so that a bootstrap does not rely on an obsolete list of replicas.
func TestResolver_FailureReplacesAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dns := &testDNS{delay: 5 * time.Second}
		dns.set("replicas", "10.0.0.1")
		w := newTestCluster(t)
		g := w.start(1, withSeeds("replicas:7422"), withDNS(dns))
		awaitUnreachable := func(want ...string) {
			t.Helper()
			w.waitFor(time.Minute, "the seeds follow DNS", func() bool {
				untried, unreachable, _ := g.Seeds()
				return len(untried) == 0 && slices.Equal(unreachable, want)
			})
		}

		awaitUnreachable()
		dns.set("replicas")
		awaitUnreachable("replicas:7422")
	})
}

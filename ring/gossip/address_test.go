package gossip

import (
	"testing"
	"testing/synctest"
)

// A node recognizes itself in a seed list that all nodes share, under any address that reaches it.
func TestAt_IdentifiesListener(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		w.startAll(2)
		const alias, unused, loopback = "10.9.9.9:7422", "10.0.0.7:7422", "127.0.1.1:7422"
		w.net.mu.Lock()
		w.net.nodes[alias] = w.net.nodes[testAddr(1)]
		w.net.mu.Unlock()
		type result struct{ own, other bool }
		for addr, want := range map[string][2]result{
			testAddr(1):      {{own: true}, {other: true}},
			testAddr(2):      {{other: true}, {own: true}},
			alias:            {{own: true}, {}},
			unused:           {{}, {}},
			loopback:         {{own: true}, {own: true}}, // Debian resolves the machine's own name to this
			"127.0.1.1:7432": {{}, {}},
		} {
			for i := range 2 {
				if self, other := w.open[i+1].At(addr); (result{self, other}) != want[i] {
					t.Errorf("at %s, process %d finds itself: %v, and another one: %v", addr, i+1, self, other)
				}
			}
		}
	})
}

package link

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
)

// Pair identifies a directed link. Nodes are numbered from 0.
type Pair struct{ From, To int }

// Back returns the link in the opposite direction.
func (p Pair) Back() Pair { return Pair{From: p.To, To: p.From} }

// State describes the faults of a link. The zero value is a healthy link.
type State struct {
	Cut         bool          // drop all packets
	Deaf        bool          // drop UDP, which carries gossip, but not TCP
	MTU         int           // drop larger IP packets without notifying the sender; 0 means no limit
	BlockedPort int           // drop TCP segments to this port
	Delay       time.Duration // added to every packet
	Jitter      time.Duration // upper bound of an additional random delay per packet
	Loss        float64       // probability that a packet is dropped
	Duplicate   float64       // probability that a packet is delivered twice
}

// Rough reports whether the link is degraded, meaning that it is not cut, but requests over it may time out.
func (s State) Rough() bool {
	return !s.Cut && s.withoutTolerableDelay() != State{}
}

// withoutTolerableDelay removes a delay that leaves requests enough time to succeed.
func (s State) withoutTolerableDelay() State {
	if s.Delay+s.Jitter <= checker.MaxLinkDelay {
		s.Delay, s.Jitter = 0, 0
	}
	return s
}

// Table holds the state of every link. It is safe for concurrent use.
type Table struct {
	nodes int

	mu     sync.Mutex // guards the fields below
	states map[Pair]State
	since  map[Pair]time.Time // when a link's state last changed
	rngs   []*rand.Rand       // one per link
}

// NewTable returns a table in which all links are healthy. Each link has its own random source, so that traffic on one
// link does not change the faults on another.
func NewTable(seed uint64, nodes int) *Table {
	t := &Table{nodes: nodes, states: make(map[Pair]State), since: make(map[Pair]time.Time)}
	for i := range nodes * nodes {
		t.rngs = append(t.rngs, rand.New(rand.NewPCG(seed, uint64(i))))
	}
	return t
}

// Nodes returns the number of nodes.
func (t *Table) Nodes() int { return t.nodes }

// Set changes the state of a link. It returns an error if the link or the state is invalid.
func (t *Table) Set(p Pair, s State) error {
	exists := func(node int) bool { return 0 <= node && node < t.nodes }
	if !exists(p.From) || !exists(p.To) || p.From == p.To {
		return fmt.Errorf("no link from %d to %d in a network of %d nodes", p.From, p.To, t.nodes)
	}
	isOutOfRange := func(probability float64) bool { return probability < 0 || probability > 1 }
	if min(s.Delay, s.Jitter) < 0 || isOutOfRange(s.Loss) || isOutOfRange(s.Duplicate) {
		return fmt.Errorf("invalid link state %+v", s)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.setLocked(p, s)
	return nil
}

func (t *Table) setLocked(p Pair, s State) {
	if t.states[p].withoutTolerableDelay() != s.withoutTolerableDelay() {
		t.since[p] = time.Now()
	}
	t.states[p] = s
}

// Heal makes all links healthy.
func (t *Table) Heal() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for p := range t.states {
		t.setLocked(p, State{})
	}
}

// Get returns the state of a link and the time of its last change, which is zero if it has never changed. A delay
// up to checker.MaxLinkDelay does not count as a change, because nodes get no time to adapt to it.
func (t *Table) Get(p Pair) (State, time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.states[p], t.since[p]
}

// Fate decides what happens to one packet on link p. It returns one delay per copy to deliver, or none if the packet is
// dropped. datagram is true for UDP. The caller must not modify the result.
func (t *Table) Fate(p Pair, datagram bool) []time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.states[p]
	if s == (State{}) {
		return noDelay
	}
	rng := t.rngs[p.From*t.nodes+p.To]
	if s.Cut || s.Deaf && datagram {
		return nil
	}
	if s.Loss > 0 && rng.Float64() < s.Loss {
		return nil
	}
	copies := []time.Duration{randomDelay(s, rng)}
	if s.Duplicate > 0 && rng.Float64() < s.Duplicate {
		copies = append(copies, randomDelay(s, rng))
	}
	return copies
}

// IsFiltered reports whether link p drops an IP packet for its size or its destination. tcpPort is 0 for other protocols.
func (t *Table) IsFiltered(p Pair, size, tcpPort int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.states[p]
	return (s.MTU != 0 && size > s.MTU) || (s.BlockedPort != 0 && tcpPort == s.BlockedPort)
}

// noDelay is the result of Fate for a healthy link. It is shared to avoid an allocation per packet.
var noDelay = []time.Duration{0}

func randomDelay(s State, rng *rand.Rand) time.Duration {
	if s.Jitter == 0 {
		return s.Delay
	}
	return s.Delay + time.Duration(rng.Int64N(int64(s.Jitter)))
}

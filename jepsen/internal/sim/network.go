package sim

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

// Network is an in-memory network with TCP-like connections. Each direction between two hosts is a separate link with
// its own faults. It blocks only on timers and condition variables, so it works under the virtual time of a
// testing/synctest bubble.
//
// Data written to a connection at one instant arrives together, after a delay that is a hash of the connection and the
// time of the write. The probability that two deliveries coincide is about one in a million, so each is fully processed
// before the next, and a seed reproduces the same run.
//
// It is safe for concurrent use.
type Network struct {
	seed     uint64
	faultLog faultLog // also has the faults of the lab's nodes

	mu          sync.Mutex // guards the fields below, and all hosts, links and connections
	hosts       map[string]*Host
	links       map[directedLink]*linkState
	parkedDials []*pendingDial // blocked by a cut link or a powered-off machine
	onChange    func()         // called after a link or host changes state; set by OnChange
	reordering  reordering

	// For checkFaults.
	faultTargets map[string]bool // the hosts that faults have named
	faultErrs    []error
}

// directedLink identifies one direction between two hosts or, if to has a port, the connections from a host to that port.
type directedLink struct{ from, to string }

// hostOf strips the port, if any, from an address.
func hostOf(address string) string {
	host, _, _ := strings.Cut(address, ":")
	return host
}

// linkState holds the faults and the open streams of a link.
type linkState struct {
	cut       bool
	since     time.Time     // when the link was last cut or restored
	delay     time.Duration // added to baseLatency
	distance  time.Duration // like delay, but not a fault, so Heal keeps it
	loss      float64       // probability that a segment needs a retransmission
	bandwidth *resource     // nil if unlimited
	streams   map[*connStream]bool
}

// The latency of a healthy link, typical of a rack. The jitter keeps deliveries from coinciding.
const (
	baseLatency   = 300 * time.Microsecond
	latencyJitter = time.Millisecond
)

// TCP retransmission. A lost packet is resent after retransmitTimeout. Because of exponential backoff, data that
// stalled on a cut link resumes after a random delay of up to the length of the outage, capped at maxRetransmitDelay.
// Linux backs off for up to two minutes, but ten seconds already exceed every timeout in Henge.
const (
	retransmitTimeout  = 200 * time.Millisecond
	maxRetransmitDelay = 10 * time.Second
)

// sendWindow limits the unread bytes in one direction of a connection. Beyond it, writers block as on a full socket
// buffer.
const sendWindow = 1 << 20

// NewNetwork returns an empty network.
func NewNetwork(seed uint64) *Network {
	return &Network{
		seed: seed, hosts: make(map[string]*Host), links: make(map[directedLink]*linkState), faultTargets: make(map[string]bool),
	}
}

// OnChange registers f to be called after a link is cut or restored and after a host starts or dies. It must be called
// at most once, before the network is used.
func (n *Network) OnChange(f func()) { n.onChange = f }

func (n *Network) notifyChange() {
	if n.onChange != nil {
		n.onChange()
	}
}

// linkLocked returns the state of a link, creating it if necessary.
func (n *Network) linkLocked(from, to string) *linkState {
	l := n.links[directedLink{from, to}]
	if l == nil {
		l = &linkState{streams: make(map[*connStream]bool)}
		n.links[directedLink{from, to}] = l
	}
	return l
}

// faultLinkLocked is like linkLocked, and remembers the names for checkFaults.
func (n *Network) faultLinkLocked(from, to string) *linkState {
	n.faultTargets[from], n.faultTargets[hostOf(to)] = true, true
	return n.linkLocked(from, to)
}

// checkFaults returns an error for each fault that cannot have had its effect, because a test would pass without it.
// It runs at the end, since a fault may precede the start of its host. The given nodes need never have started.
func (n *Network) checkFaults(nodes []string) error {
	n.mu.Lock()
	defer n.mu.Unlock()

	errs := slices.Clone(n.faultErrs)
	for _, name := range slices.Sorted(maps.Keys(n.faultTargets)) {
		if n.hosts[name] == nil && !slices.Contains(nodes, name) {
			errs = append(errs, fmt.Errorf("a network fault names the unknown host %q; the nodes are %v", name, nodes))
		}
	}
	return errors.Join(errs...)
}

// Cut blocks the link from one host to another. Data sent over it is delayed until Mend. The opposite direction is not
// affected.
//
// If to has a port, as in "n1:7421", Cut acts like a firewall rule: it blocks only the connections that from opens to that
// port, in both directions. Gossip and all other connections between the two hosts keep working.
func (n *Network) Cut(from, to string) {
	n.faultLog.add(Step{Do: FaultOneWay, From: from, To: to}.String())
	n.cut(from, to)
}

func (n *Network) cut(from, to string) {
	n.mu.Lock()
	if l := n.faultLinkLocked(from, to); !l.cut {
		l.cut, l.since = true, time.Now()
	}
	n.mu.Unlock()
	n.notifyChange()
}

// Mend restores a link after Cut. Stalled data resumes after a retransmission delay, as in TCP.
func (n *Network) Mend(from, to string) {
	n.faultLog.add(fmt.Sprintf("%s receives from %s again", to, from))
	n.mend(from, to)
}

func (n *Network) mend(from, to string) {
	n.mu.Lock()
	if l := n.faultLinkLocked(from, to); l.cut {
		outage := time.Since(l.since)
		l.cut, l.since = false, time.Now()
		streams := l.sortedStreams()
		if host := hostOf(to); host != to {
			streams = slices.Concat(n.linkLocked(from, host).sortedStreams(), n.linkLocked(host, from).sortedStreams())
		}
		for _, s := range streams {
			s.resumeLocked(outage)
		}
		n.redialLocked(outage)
	}
	n.mu.Unlock()
	n.notifyChange()
}

// Slow adds delay to a link and sets its packet loss probability. Lost packets are retransmitted, so loss appears as
// additional delay. Zero values remove both faults.
func (n *Network) Slow(from, to string, delay time.Duration, loss float64) {
	n.faultLog.add(fmt.Sprintf("link from %s to %s: %v added delay, %.0f%% packet loss", from, to, delay, 100*loss))
	n.slow(from, to, delay, loss)
}

func (n *Network) slow(from, to string, delay time.Duration, loss float64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.faultLinkLocked(from, to)
	l.delay, l.loss = delay, loss
}

// SetDistance adds the given time to each round trip between two hosts. Unlike the delay of Slow, it outlasts Heal.
func (n *Network) SetDistance(a, b string, roundTrip time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.faultLinkLocked(a, b).distance = roundTrip / 2
	n.faultLinkLocked(b, a).distance = roundTrip / 2
}

// longestDelay returns the highest one-way delay that Slow and SetDistance have added to a link.
func (n *Network) longestDelay() (longest time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range n.links {
		longest = max(longest, l.delay+l.distance)
	}
	return longest
}

// Reset immediately resets both ends of every connection between two hosts.
func (n *Network) Reset(a, b string) {
	n.faultLog.add(fmt.Sprintf("reset the connections between %s and %s", a, b))
	n.reset(a, b)
}

func (n *Network) reset(a, b string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, l := range []directedLink{{a, b}, {b, a}} {
		for _, s := range n.faultLinkLocked(l.from, l.to).sortedStreams() {
			s.from.resetLocked()
			s.to.resetLocked()
		}
	}
}

// Split partitions the network: it cuts all links between groups in both directions, and restores all links within each
// group. Hosts that are in no group keep their links. If it neither cuts nor restores a link, Lab.Close returns an error.
func (n *Network) Split(groups ...[]string) {
	n.faultLog.add(Step{Do: FaultSplit, Groups: groups}.String())

	hasEffect := false
	for i, group := range groups {
		for _, from := range group {
			for j, others := range groups {
				for _, to := range others {
					switch {
					case i != j:
						hasEffect = hasEffect || from != to
						n.cut(from, to)
					case from != to:
						_, wasUp := n.Good(from, to)
						hasEffect = hasEffect || !wasUp
						n.mend(from, to)
					}
				}
			}
		}
	}

	if !hasEffect {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.faultErrs = append(n.faultErrs, fmt.Errorf("the split %v cuts no link; list the hosts of both sides", groups))
	}
}

// Heal restores all links and removes all added delay and loss.
func (n *Network) Heal() {
	n.faultLog.add(Step{Do: EndHeal}.String())

	n.mu.Lock()
	n.reordering = reordering{}
	links := slices.SortedFunc(maps.Keys(n.links), compareLinks)
	for _, state := range n.links {
		state.delay, state.loss = 0, 0
	}
	// A dial can create a link to a host that does not exist, which Mend would take for a mistake.
	links = slices.DeleteFunc(links, func(l directedLink) bool { return !n.links[l].cut })
	n.mu.Unlock()
	for _, l := range links {
		n.mend(l.from, l.to)
	}
}

// Good reports whether the links between a and b are up in both directions, and if so, since when.
func (n *Network) Good(a, b string) (since time.Time, ok bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	forward, reverse := n.linkLocked(a, b), n.linkLocked(b, a)
	if forward.cut || reverse.cut {
		return time.Time{}, false
	}
	since = forward.since
	if reverse.since.After(since) {
		since = reverse.since
	}
	return since, true
}

package sim

import (
	"bytes"
	"encoding/base64"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/draw"
)

// Some bugs need several faults at particular steps of one request, which faults of whole nodes rarely produce. This file
// isolates nodes for single keys instead, at the moment when they send or receive a call. Each key is then a separate
// trial with its own faults. Probes name no key, so the failure detector finds the nodes up again at once.

const (
	// maxKeyIsolations leaves a key's later requests without faults, so that they can replace the earlier writes.
	maxKeyIsolations = 3
	// maxFirstFaultRound covers the calls of about three requests.
	maxFirstFaultRound = 9

	// methodForward is the RPC method that sends a request to its coordinator.
	methodForward = 5
)

// keyIsolation is the state of FaultKeyIsolation. It is guarded by Network.mu.
type keyIsolation struct {
	seed     uint64
	prefixes []string
	maxDelay time.Duration

	keys  map[string]*keyFaults
	calls map[callID][]*keyFaults // the keys of each call in flight, because its response may not name them
}

// callID identifies a call by the stream that has carried it.
type callID struct {
	stream *connStream
	id     uint64
}

// keyFaults draws and holds the faults of one key. A round is the calls of one method that a node sends at one instant.
type keyFaults struct {
	r             *rand.Rand
	firstRound    int // the number of the round that has the first fault
	maxIsolations int

	rounds     int
	lastRound  uint64 // a hash of its sender, method and time
	method     byte   // of firstRound
	isolations []isolation
}

func newKeyFaults(seed uint64, key string) *keyFaults {
	r := rand.New(rand.NewPCG(seed, hashString(key)))
	return &keyFaults{
		r:             r,
		firstRound:    1 + min(r.IntN(maxFirstFaultRound), r.IntN(maxFirstFaultRound)),
		maxIsolations: 1 + max(r.IntN(maxKeyIsolations), r.IntN(maxKeyIsolations)),
	}
}

// isolation holds a node's messages about one key until it ends.
type isolation struct {
	node              string
	splitSeed         uint64 // if not 0, selects other nodes that are isolated together with it
	since, until      time.Time
	holdsIn, holdsOut bool
	onlyMethod        byte    // if not methodResponse, only calls of this method are held
	resetsCalls       bool    // a held call also breaks its connection
	spacing           float64 // the share of their distance that held messages keep; with 0 they arrive in any order
}

func (i *isolation) includes(node string) bool {
	return node == i.node || i.splitSeed != 0 && hashParts(i.splitSeed, hashString(node))%3 == 0
}

// delayOf returns how long a frame is held that is sent now.
func (i *isolation) delayOf(link directedLink, f frame) time.Duration {
	isFromInside, isToInside := i.includes(link.from), i.includes(link.to)
	isOnLink := isFromInside != isToInside && (i.holdsOut && isFromInside || i.holdsIn && isToInside)
	isOfMethod := i.onlyMethod == methodResponse || i.onlyMethod == f.method
	if !isOnLink || !isOfMethod || time.Until(i.until) <= 0 {
		return 0
	}
	return time.Until(i.until) + time.Duration(i.spacing*float64(time.Since(i.since)))
}

func newKeyIsolation(seed uint64, prefixes []string, maxDelay time.Duration) *keyIsolation {
	return &keyIsolation{
		seed: seed, prefixes: prefixes, maxDelay: maxDelay,
		keys: make(map[string]*keyFaults), calls: make(map[callID][]*keyFaults),
	}
}

// delayOf decides what happens to a frame that c is about to send.
func (ki *keyIsolation) delayOf(c *simConn, f frame) (delay time.Duration, isReset bool) {
	keys := ki.keysIn(f.data)
	if f.kind == kindCall {
		ki.calls[callID{c.out, f.id}] = keys
	} else {
		keys = append(keys, ki.calls[callID{c.in, f.id}]...)
	}
	if f.kind == kindResponse || f.kind == kindError {
		delete(ki.calls, callID{c.in, f.id})
	}

	// Calls with several keys are mostly background work, such as hinted handoff.
	link := c.out.link
	if f.kind == kindCall && len(keys) == 1 {
		keys[0].observeCall(link, f.method, ki.maxDelay)
	}

	for _, key := range keys {
		for _, i := range key.isolations {
			if held := i.delayOf(link, f); held > delay {
				delay = held
				isReset = i.resetsCalls && f.kind == kindCall && len(keys) == 1
			}
		}
	}
	return delay, isReset
}

// keysIn searches a frame for keys, so that it need not know the encoding of each method.
func (ki *keyIsolation) keysIn(data []byte) (keys []*keyFaults) {
	// The header of a forwarded request is often JSON, which has the key in base64.
	if _, field, isJSON := bytes.Cut(data, []byte(`"key":"`)); isJSON {
		encoded, _, _ := bytes.Cut(field, []byte(`"`))
		data, _ = base64.StdEncoding.AppendDecode(slices.Clip(data), encoded) // a user's value may have such a field too
	}

	for _, prefix := range ki.prefixes {
		for _, rest := range bytes.Split(data, []byte(prefix))[1:] {
			digits := len(rest) - len(bytes.TrimLeft(rest, "0123456789"))
			name := prefix + string(rest[:digits])
			if ki.keys[name] == nil {
				ki.keys[name] = newKeyFaults(ki.seed, name)
			}
			if digits > 0 && !slices.Contains(keys, ki.keys[name]) {
				keys = append(keys, ki.keys[name])
			}
		}
	}
	return keys
}

// observeCall may start an isolation of the call's sender or recipient. The first strikes a random round, mostly an early
// one. The others mostly strike the same method, and so a retry at the step at which the first attempt has failed.
func (k *keyFaults) observeCall(link directedLink, method byte, maxDelay time.Duration) {
	round := hashParts(hashString(link.from), uint64(method), nowNanos())
	if round == k.lastRound {
		return
	}
	k.lastRound = round
	k.rounds++

	switch {
	case k.rounds < k.firstRound, len(k.isolations) == k.maxIsolations:
		return
	case k.rounds == k.firstRound:
		k.method = method
	case method == k.method && k.r.IntN(5) == 0, method != k.method && k.r.IntN(12) > 0:
		return
	}

	// A node that is isolated already would only be isolated for longer.
	next := k.drawIsolation(link, method, maxDelay)
	isActive := func(i isolation) bool { return i.node == next.node && time.Until(i.until) > 0 }
	if !slices.ContainsFunc(k.isolations, isActive) {
		k.isolations = append(k.isolations, next)
	}
}

func (k *keyFaults) drawIsolation(link directedLink, method byte, maxDelay time.Duration) isolation {
	next := isolation{node: link.from, since: time.Now(), holdsIn: true, holdsOut: true, spacing: draw.Pick(k.r, 0, 0.25, 0.25, 1)}

	// Mostly strike the coordinator, because a quorum can do without any other node. It receives a forwarded request, and
	// sends all other calls.
	if strikesCoordinator := k.r.IntN(5) > 0; strikesCoordinator == (method == methodForward) {
		next.node = link.to
		next.resetsCalls = k.r.IntN(3) == 0
	}

	switch k.r.IntN(8) {
	case 0:
		next.holdsOut = false
	case 1:
		next.holdsIn = false
	case 2:
		next.onlyMethod = method
	case 3, 4: // with a fallback on its side, the node can still reach a sloppy quorum
		next.splitSeed = k.r.Uint64()
	}

	// The lengths spread over several timeouts, each of which changes what the other nodes do meanwhile. A later
	// isolation tends to outlast the first, and one with resets to end before the held calls have expired.
	halvings := k.r.IntN(5)
	switch {
	case next.resetsCalls:
		halvings = 5
	case len(k.isolations) > 0:
		halvings = min(halvings, k.r.IntN(5))
	}
	next.until = time.Now().Add(durationBelow(k.r.Uint64(), maxDelay>>halvings))
	return next
}

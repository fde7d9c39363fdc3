package testcluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/replication/rpc"
)

// A Hold keeps one host's calls of one method from being sent, while all other messages pass. A test uses it to stop
// a protocol in a named phase:
//
//	hold := coordinator.Hold(message.MethodJoin)
//	go put()
//	hold.Await() // the put is stored on its coordinator, and nowhere else
//	hold.Release()
type Hold struct {
	host    *Host
	method  rpc.Method
	reached chan struct{} // closed by the first call that is held
	calls   []heldCall    // guarded by host.holds.mu
}

type heldCall struct {
	conn  net.Conn
	frame []byte
}

type holdSet struct {
	mu     sync.Mutex
	active []*Hold
}

// Hold begins to hold the host's calls of the given method.
func (h *Host) Hold(method rpc.Method) *Hold {
	hold := &Hold{host: h, method: method, reached: make(chan struct{})}
	h.holds.mu.Lock()
	defer h.holds.mu.Unlock()
	h.holds.active = append(h.holds.active, hold)
	return hold
}

// Await blocks until a call is held, and fails the test if none is within a minute.
func (hold *Hold) Await() {
	hold.host.t.Helper()
	select {
	case <-hold.reached:
	case <-time.After(time.Minute):
		hold.host.t.Fatalf("%s has sent no call of method %d", hold.host.Name, hold.method)
	}
}

// PassLaterCalls holds only the calls that are held already.
func (hold *Hold) PassLaterCalls() {
	set := &hold.host.holds
	set.mu.Lock()
	defer set.mu.Unlock()
	set.active = slices.DeleteFunc(set.active, func(other *Hold) bool { return other == hold })
}

// Release sends the held calls, and lets later ones pass.
func (hold *Hold) Release() {
	hold.PassLaterCalls()
	set := &hold.host.holds
	set.mu.Lock()
	calls := hold.calls
	hold.calls = nil
	set.mu.Unlock()

	for _, call := range calls {
		_, _ = call.conn.Write(call.frame) // if the connection has closed, the call is lost as it would be in flight
	}
}

// filter removes the calls that are held from a sequence of whole frames, whose format package rpc documents.
func (set *holdSet) filter(conn net.Conn, frames []byte) (passed []byte) {
	set.mu.Lock()
	defer set.mu.Unlock()
	if len(set.active) == 0 || bytes.HasPrefix(frames, []byte("HENGE")) {
		return frames
	}

	const lengthBytes, kindCall = 4, 1
	for len(frames) > 0 {
		frame := frames[:lengthBytes+binary.BigEndian.Uint32(frames)]
		frames = frames[len(frame):]
		_, idBytes := binary.Uvarint(frame[lengthBytes+1:])
		at := slices.IndexFunc(set.active, func(hold *Hold) bool {
			return frame[lengthBytes] == kindCall && rpc.Method(frame[lengthBytes+1+idBytes]) == hold.method
		})
		if at < 0 {
			passed = append(passed, frame...)
			continue
		}

		hold := set.active[at]
		if len(hold.calls) == 0 {
			close(hold.reached)
		}
		hold.calls = append(hold.calls, heldCall{conn, bytes.Clone(frame)})
	}
	return passed
}

// holdingNetwork applies a host's holds to the connections that it dials, which carry all its calls.
type holdingNetwork struct {
	rpc.Network
	holds *holdSet
}

// Dial implements rpc.Network.
func (n holdingNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := n.Network.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return holdingConn{conn, n.holds}, nil
}

type holdingConn struct {
	net.Conn
	holds *holdSet
}

func (c holdingConn) Write(frames []byte) (int, error) {
	if _, err := c.Conn.Write(c.holds.filter(c.Conn, frames)); err != nil {
		return 0, err
	}
	return len(frames), nil
}

package api

import (
	"net"
	"testing"

	"github.com/hengedb/henge/api/access"
)

// Route is a row of the route table.
type Route struct {
	Method, Path string
	Right        access.Right
}

// Routes returns the route table.
func Routes() []Route {
	var all []Route
	for _, p := range endpoints {
		for _, op := range p.operations {
			all = append(all, Route{op.method, op.path, op.right})
		}
	}
	return all
}

// SetConnLimit sets the connection limit. Call it before Serve.
func (f *PortServer) SetConnLimit(conns int) { f.slots = make(chan struct{}, conns) }

// DialPipe serves f until the test ends, and returns a connection to it without any buffer.
func DialPipe(t *testing.T, f *PortServer) net.Conn {
	t.Helper()
	l, stop := servePipes(t, f)
	t.Cleanup(stop)

	ours, theirs := net.Pipe()
	l.conns <- theirs
	return ours
}

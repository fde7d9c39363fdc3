package api

import (
	"context"
	"errors"
	"net"
	"net/http"
	"sync/atomic"
	"syscall"

	"github.com/hengedb/henge/internal/simnet"
	"github.com/hengedb/henge/replication/request"
)

// ConnContext is a hook for http.Server.ConnContext that lets the node reject a write whose client has already hung up.
// net/http notices a closed connection only shortly after the handler has started, so a write that sat in the socket
// buffer during a process pause would otherwise be applied after its client gave up.
func ConnContext(ctx context.Context, conn net.Conn) context.Context {
	if tls, ok := conn.(interface{ NetConn() net.Conn }); ok {
		conn = tls.NetConn()
	}
	if simulated, ok := conn.(simnet.ServerConn); ok {
		return request.WithConnection(ctx, simulated.HasHungUp)
	}

	l := &hangupDetector{}
	if socket, ok := conn.(syscall.Conn); ok {
		if raw, err := socket.SyscallConn(); err == nil {
			l.raw = raw
			l.probeFunc = l.probe
		}
	}
	return request.WithConnection(ctx, l.hungUp)
}

// ensureConnection marks a request from an http.Server without ConnContext as one that may have waited in a socket buffer,
// so that a process pause counts against its timeout. A hangup is then detected only once net/http has noticed it.
func ensureConnection(ctx context.Context) context.Context {
	if ctx.Value(http.ServerContextKey) == nil || request.HasConnection(ctx) {
		return ctx
	}
	return request.WithConnection(ctx, func() bool { return errors.Is(ctx.Err(), context.Canceled) })
}

// hangupDetector checks synchronously whether a client has closed its connection.
type hangupDetector struct {
	raw       syscall.RawConn  // nil if the connection has no file descriptor
	probeFunc func(fd uintptr) // the method value probe, bound once so that hungUp does not allocate
	closed    atomic.Bool
}

func (l *hangupDetector) probe(fd uintptr) {
	if isPeerClosed(fd) {
		l.closed.Store(true)
	}
}

// hungUp reports whether either side has closed the connection.
func (l *hangupDetector) hungUp() bool {
	return l.raw != nil && (l.raw.Control(l.probeFunc) != nil || l.closed.Load())
}

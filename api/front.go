package api

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/hengedb/henge/api/quick"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

// The limits of a listener's connections, each against one way of holding it for
// nothing.
const (
	// headerTimeout is far above the time that any network needs for a few kilobytes.
	headerTimeout = 10 * time.Second
	// readTimeout lets 16 MiB through at leastRate. Larger values get more (allow), and
	// listings lift it for themselves.
	readTimeout = 90 * time.Second
	// writeTimeout is the longest request (request.MaxTimeout) and the time to send
	// its answer. Listings renew it as they go.
	writeTimeout = 150 * time.Second
	// idleTimeout is above the 600 s of large load balancers, and far above the 90 s of Go's
	// client: the other side closes first, and no request meets a closing connection.
	idleTimeout = 620 * time.Second
	// maxHeaderBytes holds the longest key three times over (escaped), 8 KiB of
	// metadata and a context of some thousand process starts.
	maxHeaderBytes = 128 << 10
	// lookEvery is the interval at which a server that shuts down looks for connections that are left.
	lookEvery = 5 * time.Millisecond
	// maxConns is far above the connections that a node can serve well. Their headers and buffers stay below
	// a gibibyte. Further connections wait to be accepted.
	maxConns = 4096
)

// Front is an http.Server with a bounded number of connections. Its Wait returns when the last of their
// goroutines has ended.
type Front struct {
	*http.Server
	slots   chan struct{} // a token for each connection
	idle    *idlers       // of net/http's connections
	lane    lane          // for those whose requests are plain
	foreign bool          // no connection speaks HTTP: the lane has all of them
	cover   *cover        // nil: the port speaks no TLS
	refusal string        // the answer to a client without TLS
	waiting *sync.Once

	feeds, listings *lasting
	drain           *drain
}

// lane serves connections that a Front has accepted. quick.Lane is one.
type lane interface {
	// Take serves a connection. It returns at once.
	Take(conn net.Conn)
	// Longest finds the connection that has been idle longest. end closes it. If none is idle, end is nil.
	Longest() (end func(), since time.Time)
	// Shutdown ends idle connections now, and the others once they are answered. It waits for that.
	Shutdown(ctx context.Context) error
	// Close ends all connections, and their requests.
	Close() error
}

// drain is a context that ends when a server takes no more connections. It is used as a pointer, so that
// programs can compare Fronts.
type drain struct {
	context.Context
	begin context.CancelFunc
}

// connsWithin returns the number of connections that a server accepts: half of the files that may be open, or
// maxConns if files is 0. The store's tables and the other nodes need the rest.
func connsWithin(files int) int {
	if files == 0 {
		return maxConns
	}
	return max(1, min(maxConns, files/2))
}

// NewServer returns a server for h, with the limits that net/http leaves open. log gets the messages of
// net/http. The caller calls Serve, Close and Wait.
func NewServer(h http.Handler, log *slog.Logger) *Front {
	f := &Front{slots: make(chan struct{}, connsWithin(openFiles())), idle: &idlers{}, waiting: &sync.Once{}, refusal: httpRefusal}
	f.feeds, f.listings = &lasting{what: "follow changes", part: 2}, &lasting{what: "list keys", part: 4}
	f.drain = &drain{}
	f.drain.Context, f.drain.begin = context.WithCancel(context.Background())
	f.Server = &http.Server{
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelWarn),
		Handler:           f.sparing(h),
		ReadHeaderTimeout: headerTimeout,
		ReadTimeout:       readTimeout,
		WriteTimeout:      writeTimeout,
		IdleTimeout:       idleTimeout,
		MaxHeaderBytes:    maxHeaderBytes,
		BaseContext:       f.base,
		ConnContext:       ConnContext,
		ConnState:         f.changed,
	}
	f.lane = &quick.Lane{Server: f.Server, Takes: namesKey, HungUp: request.HungUp, Ended: func() { <-f.slots }}
	return f
}

// namesKey reports whether a target is a key of a bucket.
func namesKey(target string) bool {
	rest, ok := strings.CutPrefix(target, wire.AllBuckets+"/")
	return ok && strings.Contains(rest, "/keys/")
}

// changed follows the state of a connection of net/http.
func (f *Front) changed(conn net.Conn, state http.ConnState) {
	f.idle.remove(conn)
	switch state {
	case http.StateNew, http.StateIdle:
		f.idle.add(conn)
	case http.StateClosed, http.StateHijacked:
		<-f.slots // the last that a connection's goroutine does
	case http.StateActive:
	}
}

// sparing ends a connection with its answer while no slot is left. Many clients have then just had an answer,
// and none of their connections makes way.
func (f *Front) sparing(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if len(f.slots) == cap(f.slots) {
			w.Header().Set("Connection", "close")
		}
		h.ServeHTTP(w, r)
	})
}

// Serve serves the connections of l, a bounded number at once.
func (f *Front) Serve(l net.Listener) error {
	b := &bounded{Listener: l, front: f, closed: make(chan struct{}), end: sync.OnceValue(l.Close)}
	defer context.AfterFunc(f.drain, func() { _ = b.end() })() // Close tells its error
	return f.Server.Serve(b)
}

// Shutdown ends idle connections, waits for requests at work, and takes no new ones. Like Close, it
// is also a method of a Front that is no pointer: released programs may use it so.
func (f Front) Shutdown(ctx context.Context) error {
	f.drain.begin()
	f.SetKeepAlivesEnabled(false) // it ends idle connections, and the others with their answers
	err := f.lane.Shutdown(ctx)
	f.finish(ctx)
	return errors.Join(err, f.Server.Shutdown(ctx))
}

// finish waits until all connections have ended. In its own Shutdown, net/http answers no request whose head
// it has not read yet. The lane may have handed over such a request.
func (f *Front) finish(ctx context.Context) {
	look := time.NewTicker(lookEvery)
	defer look.Stop()
	for len(f.slots) > 0 {
		select {
		case <-look.C:
		case <-ctx.Done():
			return
		}
		if silent, since := f.idle.longest(); silent != nil && time.Since(since) > headerTimeout/2 {
			f.idle.remove(silent)
			_ = silent.Close() // its goroutine ends with it
		}
	}
}

// Close ends all connections.
func (f Front) Close() error { return errors.Join(f.Server.Close(), f.lane.Close()) }

// retire closes the connection that has been idle longest, if that is long enough.
func (f *Front) retire() {
	other, since := f.idle.longest()
	end, plain := f.lane.Longest()
	switch {
	case end != nil && (other == nil || plain.Before(since)):
		if time.Since(plain) >= idleLeast {
			end()
		}
	case other != nil && time.Since(since) >= idleLeast:
		f.idle.remove(other)
		_ = other.Close() // its goroutine ends with it, and gives the slot back
	}
}

// Wait returns once no connection's goroutine is left. It comes after Close.
func (f *Front) Wait() {
	f.waiting.Do(func() {
		for range cap(f.slots) {
			f.slots <- struct{}{}
		}
	})
}

// bounded is a listener that accepts a connection only when there is a slot for it.
type bounded struct {
	net.Listener
	front  *Front
	closed chan struct{}
	once   sync.Once
	end    func() error // closes the listener, once
}

// Accept waits for a slot, and then for a connection that is net/http's from the beginning. If more than
// three quarters of the slots are taken, it closes the connection that has been idle longest.
func (b *bounded) Accept() (net.Conn, error) {
	for {
		if !b.takeSlot() {
			return nil, net.ErrClosed
		}
		conn, err := b.Listener.Accept()
		if err != nil {
			<-b.front.slots
			if b.front.drain.Err() != nil {
				<-b.closed // the server ends last
			}
			return nil, err
		}
		if len(b.front.slots) > cap(b.front.slots)*3/4 {
			b.front.retire()
		}
		if !reflect.ValueOf(conn).Comparable() { // idlers has connections as the keys of a map
			conn = &struct{ net.Conn }{conn}
		}
		_, known := conn.(*net.TCPConn)
		if b.front.cover != nil {
			conn = b.front.cover.over(conn)
		}
		if !b.front.foreign && (!known || !seesEnd) {
			return conn, nil
		}
		b.front.lane.Take(conn)
	}
}

// takeSlot waits for a slot, and looks for a connection that makes way. It reports false when
// the listener is closed.
func (b *bounded) takeSlot() bool {
	select {
	case b.front.slots <- struct{}{}:
		return true
	default:
	}
	look := time.NewTicker(idleLeast)
	defer look.Stop()
	for {
		select {
		case b.front.slots <- struct{}{}:
			return true
		case <-b.closed:
			return false
		case <-look.C:
			b.front.retire()
		}
	}
}

// Close ends the wait for a slot too.
func (b *bounded) Close() error {
	b.once.Do(func() { close(b.closed) })
	return b.end()
}

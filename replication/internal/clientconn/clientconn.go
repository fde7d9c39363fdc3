// Package clientconn marks the requests that have arrived on a client's connection.
package clientconn

import "context"

// Conn is a client's connection. Its requests have the same pointer, so that they can share a call of HasHungUp.
type Conn struct{ hungUp func() bool }

type connKey struct{}

// With returns the context for the requests of one connection; see request.WithConnection.
func With(ctx context.Context, hungUp func() bool) context.Context {
	return context.WithValue(ctx, connKey{}, &Conn{hungUp})
}

// Of returns the connection of a request, or nil if its context does not come from With.
func Of(ctx context.Context) *Conn {
	conn, _ := ctx.Value(connKey{}).(*Conn)
	return conn
}

// HasHungUp reports whether the client has closed the connection, which usually takes a system call. It returns false if c
// is nil.
func (c *Conn) HasHungUp() bool { return c != nil && c.hungUp() }

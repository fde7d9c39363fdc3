package api

import (
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/ring/secret"
)

const (
	// handshakeTimeout gives a client as long for the TLS handshake as for a request header.
	handshakeTimeout = headerTimeout
	// plaintextRejectTimeout is how long a plaintext client has to read the error that asks it to use TLS.
	plaintextRejectTimeout = time.Second
	// closeNotifyTimeout is how long Close may block while sending the TLS close_notify alert.
	closeNotifyTimeout = 100 * time.Millisecond
)

// PlaintextPolicy decides whether a TLS port also serves clients without TLS. Its results may change at any time.
type PlaintextPolicy interface {
	// AcceptsPlaintextClients is called for every read from such a client, and for the writes of a long response.
	AcceptsPlaintextClients() bool
	// PlaintextHint returns a remedy to add to the rejection, or "".
	PlaintextHint() string
}

// Secure enables TLS. Call it before Serve.
func (f *PortServer) Secure(config *tls.Config, plaintext PlaintextPolicy) {
	config = config.Clone()
	config.NextProtos = []string{"http/1.1"}
	config.DynamicRecordSizingDisabled = true // use full-size records, so that a response needs fewer writes
	f.tlsSettings = &tlsSettings{config, plaintext, f.tlsRequiredReply}
}

// tlsSettings is the TLS configuration of a port.
type tlsSettings struct {
	config           *tls.Config
	plaintext        PlaintextPolicy
	tlsRequiredReply func(hint string) string // returns the error sent to a plaintext client when TLS is required
}

func (c *tlsSettings) wrapConn(conn net.Conn) net.Conn {
	return &autoTLSConn{Conn: conn, peeked: secret.Begun{Conn: conn}, settings: c}
}

// autoTLSConn is a connection on a TLS port. Its first Read inspects the client's first byte to decide between TLS and
// plaintext.
type autoTLSConn struct {
	net.Conn   // the raw connection
	peeked     secret.Begun
	settings   *tlsSettings
	negotiated bool // accessed only by the reading goroutine
	tlsConn    atomic.Pointer[tls.Conn]
	// writeFailed means that a TLS record was lost. The client could not authenticate any later one, and would report a
	// close_notify alert as "bad record MAC".
	writeFailed atomic.Bool
	// hasResponded means that a plaintext client has been sent something since its last bytes were read.
	hasResponded atomic.Bool
}

// Read implements net.Conn. The first call performs the TLS handshake.
func (c *autoTLSConn) Read(p []byte) (int, error) {
	if !c.negotiated {
		if err := c.negotiate(); err != nil {
			return 0, err
		}
		c.negotiated = true
	}
	if t := c.tlsConn.Load(); t != nil {
		return t.Read(p)
	}

	// A connection must not outlast the setting under which it was accepted. The client learns why when it reconnects.
	n, err := c.peeked.Read(p)
	if n > 0 && !c.settings.plaintext.AcceptsPlaintextClients() {
		return 0, errors.Join(errPlaintextClient, c.Conn.Close())
	}
	if n > 0 {
		c.hasResponded.Store(false)
	}
	return n, err
}

// negotiate waits for the first byte, then performs the TLS handshake, or accepts or rejects a plaintext client.
func (c *autoTLSConn) negotiate() error {
	isTLS, err := c.peeked.Secured()
	if err != nil {
		return err
	}
	if !isTLS {
		if c.settings.plaintext.AcceptsPlaintextClients() {
			return nil
		}
		return c.rejectPlaintext()
	}

	// A client that stalls in the handshake must not keep its connection slot.
	timer := time.AfterFunc(handshakeTimeout, func() { _ = c.Conn.Close() })
	defer timer.Stop()
	t := tls.Server(&c.peeked, c.settings.config)
	if err := t.Handshake(); err != nil { //nolint:noctx // timer closes the connection on timeout
		return fmt.Errorf("%w: %w", errHandshake, err)
	}
	c.tlsConn.Store(t)
	return nil
}

// Errors that end a connection.
var (
	errHandshake       = errors.New("TLS handshake failed")
	errPlaintextClient = errors.New("client does not use TLS")
)

const httpsRequiredText = "This port speaks HTTPS only: use a URL that begins with https://"

// httpsRequiredResponse returns the raw response to a plaintext HTTP client on a TLS port.
func httpsRequiredResponse(hint string) string {
	const format = "HTTP/1.1 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\nContent-Length: %d\r\n\r\n%s"
	body := access.WithHint(httpsRequiredText, hint) + "\n"
	return fmt.Sprintf(format, len(body), body)
}

// rejectPlaintext sends an error that asks the client to use TLS, and waits briefly for the client to close the
// connection.
func (c *autoTLSConn) rejectPlaintext() error {
	reply := c.settings.tlsRequiredReply(c.settings.plaintext.PlaintextHint())
	deadline := time.Now().Add(plaintextRejectTimeout)
	if err := errors.Join(c.SetDeadline(deadline), writeAll(c.Conn, reply), c.CloseWrite()); err != nil {
		return fmt.Errorf("%w: %w", errPlaintextClient, err)
	}
	_, _ = io.Copy(io.Discard, &c.peeked) // closing with unread input would send a reset, which could discard the reply
	return errPlaintextClient
}

func writeAll(w io.Writer, text string) error {
	_, err := io.WriteString(w, text)
	return err
}

// Write implements net.Conn.
func (c *autoTLSConn) Write(p []byte) (int, error) {
	if t := c.tlsConn.Load(); t != nil {
		n, err := t.Write(p)
		if err != nil {
			c.writeFailed.Store(true)
		}
		return n, err
	}

	// The client of a change feed sends nothing more, so Read would never end its connection. The first write after a
	// request is exempt, so that the request that turns plaintext off still gets its response.
	isContinuation := c.hasResponded.Swap(true)
	if isContinuation && !c.settings.plaintext.AcceptsPlaintextClients() {
		return 0, errors.Join(errPlaintextClient, c.Conn.Close())
	}
	return c.Conn.Write(p)
}

// Close closes the connection, after sending close_notify if it uses TLS.
func (c *autoTLSConn) Close() error {
	if t := c.tlsConn.Load(); t != nil && !c.writeFailed.Load() {
		timer := time.AfterFunc(closeNotifyTimeout, func() { _ = c.Conn.Close() })
		_ = t.CloseWrite() // the client may have disconnected
		timer.Stop()
	}
	return c.Conn.Close()
}

// CloseWrite half-closes the connection, so that the client can read an error response in full.
func (c *autoTLSConn) CloseWrite() error {
	if t := c.tlsConn.Load(); t != nil && !c.writeFailed.Load() {
		return t.CloseWrite()
	}
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return nil
}

// NetConn returns the raw connection.
func (c *autoTLSConn) NetConn() net.Conn { return c.Conn }

// SyscallConn exposes the socket, so that ConnContext can detect a client disconnect even after package quick has
// wrapped the connection and passed it to net/http.
func (c *autoTLSConn) SyscallConn() (syscall.RawConn, error) {
	if socket, ok := c.Conn.(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

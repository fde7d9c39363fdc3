package gossip

import (
	"bytes"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// checkedTransport validates incoming packets and streams before memberlist parses them; see message.go.
type checkedTransport struct {
	memberlist.Transport
	log     *slog.Logger
	packets chan *memberlist.Packet
	streams chan net.Conn
	done    chan struct{}
	closing sync.Once
}

var _ memberlist.NodeAwareTransport = (*checkedTransport)(nil)

func newCheckedTransport(t memberlist.Transport, log *slog.Logger) *checkedTransport {
	c := &checkedTransport{Transport: t, log: log, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn), done: make(chan struct{})}
	go c.receiveLoop() // exits on Shutdown
	return c
}

// receiveLoop passes streams and valid packets on to memberlist.
func (c *checkedTransport) receiveLoop() {
	for {
		select {
		case packet := <-c.Transport.PacketCh():
			if err := checkPacket(packet.Buf); err != nil {
				c.log.Debug("dropped invalid gossip packet", slog.Any("from", packet.From), slog.String("error", err.Error()))
				continue
			}
			select {
			case c.packets <- packet:
			case <-c.done:
			}

		case conn := <-c.Transport.StreamCh():
			select {
			case c.streams <- &checkedConn{Conn: conn}:
			case <-c.done:
				_ = conn.Close() // the transport is shutting down
			}

		case <-c.done:
			return
		}
	}
}

// PacketCh returns the valid incoming packets.
func (c *checkedTransport) PacketCh() <-chan *memberlist.Packet { return c.packets }

// StreamCh returns incoming streams, whose reads fail if the request is invalid.
func (c *checkedTransport) StreamCh() <-chan net.Conn { return c.streams }

// Shutdown stops the underlying transport and then receiveLoop, for which the transport's listeners may be waiting.
func (c *checkedTransport) Shutdown() error {
	err := c.Transport.Shutdown()
	c.closing.Do(func() { close(c.done) })
	return err
}

// WriteToAddress sends a packet.
func (c *checkedTransport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	if t, ok := c.Transport.(memberlist.NodeAwareTransport); ok {
		return t.WriteToAddress(b, a)
	}
	return c.WriteTo(b, a.Addr)
}

// DialTimeout opens a stream to addr, as DialAddressTimeout does.
func (c *checkedTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return c.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

// DialAddressTimeout opens a stream whose reads fail if the response is invalid.
func (c *checkedTransport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (conn net.Conn, err error) {
	if t, ok := c.Transport.(memberlist.NodeAwareTransport); ok {
		conn, err = t.DialAddressTimeout(a, timeout)
	} else {
		conn, err = c.Transport.DialTimeout(a.Addr, timeout)
	}
	if err != nil {
		return nil, err
	}
	return &checkedConn{Conn: conn}, nil
}

// checkedConn is a gossip stream, which carries one message in each direction.
type checkedConn struct {
	net.Conn
	message io.Reader // nil until the first read
	err     error     // why the message was rejected
}

// Read returns the incoming message. The first call receives and validates it, under the deadline that memberlist set.
func (c *checkedConn) Read(p []byte) (int, error) {
	if c.message == nil {
		var received bytes.Buffer
		limited := io.LimitReader(c.Conn, maxStreamBytes)
		c.err = checkStream(io.TeeReader(limited, &received))
		c.message = io.MultiReader(&received, limited)
	}
	if c.err != nil {
		return 0, c.err
	}
	return c.message.Read(p)
}

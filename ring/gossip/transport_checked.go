package gossip

import (
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"
)

// maxStreamBytes limits a stream's message. The states of maxProcesses processes take less than 6 MiB.
const maxStreamBytes = 20 << 20

// checkedTransport limits the size of incoming packets and streams before memberlist parses them.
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
			case c.streams <- newLimitedConn(conn):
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

// StreamCh returns incoming streams, which end after maxStreamBytes.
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

// DialAddressTimeout opens a stream whose response ends after maxStreamBytes.
func (c *checkedTransport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (conn net.Conn, err error) {
	if t, ok := c.Transport.(memberlist.NodeAwareTransport); ok {
		conn, err = t.DialAddressTimeout(a, timeout)
	} else {
		conn, err = c.Transport.DialTimeout(a.Addr, timeout)
	}
	if err != nil {
		return nil, err
	}
	return newLimitedConn(conn), nil
}

// limitedConn is a gossip stream, which carries one message in each direction.
type limitedConn struct {
	net.Conn
	message io.Reader
}

func newLimitedConn(conn net.Conn) *limitedConn {
	return &limitedConn{Conn: conn, message: io.LimitReader(conn, maxStreamBytes)}
}

// Read returns the incoming message.
func (c *limitedConn) Read(p []byte) (int, error) { return c.message.Read(p) }

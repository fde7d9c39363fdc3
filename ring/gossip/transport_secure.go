package gossip

import (
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/hengedb/henge/ring"
)

// Guard secures gossip with the cluster secret. Client and Accept block on the remote side, so the caller enforces a
// timeout by closing the connection.
type Guard interface {
	// Client runs the TLS handshake on an outgoing stream, and returns the remote node's ID.
	Client(conn net.Conn) (net.Conn, ring.NodeID, error)
	// Accept waits for the first byte of an incoming stream. If that byte starts a TLS handshake, Accept completes the
	// handshake and returns the remote node's ID. Otherwise it returns the plaintext stream and a zero ID.
	Accept(conn net.Conn) (net.Conn, ring.NodeID, error)
	// Plain reports whether processes without the secret are accepted too.
	Plain() bool
	// Seal encrypts a packet for any process that has the secret, and Open decrypts it.
	Seal(packet []byte) []byte
	Open(b []byte) (packet []byte, ok bool)
}

// maxHandshakes limits the incoming streams that have not yet been authenticated.
const maxHandshakes = 256

// secureTransport encrypts packets and wraps streams in TLS. While plaintext is still allowed, it sends each peer the
// form that the peer can read. We do not use memberlist's own encryption, because each step from plaintext to encrypted
// gossip would require a restart.
type secureTransport struct {
	memberlist.Transport
	g          *Gossip
	packets    chan *memberlist.Packet
	streams    chan net.Conn
	handshakes chan struct{} // semaphore that limits unauthenticated incoming streams to maxHandshakes
	done       chan struct{}
	closing    sync.Once
}

var _ memberlist.NodeAwareTransport = (*secureTransport)(nil)

func newSecureTransport(t memberlist.Transport, g *Gossip) *secureTransport {
	s := &secureTransport{
		Transport: t, g: g, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
		handshakes: make(chan struct{}, maxHandshakes), done: make(chan struct{}),
	}
	go s.receiveLoop() // exits on Shutdown
	return s
}

// receiveLoop authenticates incoming packets and streams and passes them on to memberlist.
func (s *secureTransport) receiveLoop() {
	for {
		select {
		case p := <-s.Transport.PacketCh():
			s.handlePacket(p)
		case conn := <-s.Transport.StreamCh():
			select {
			case s.handshakes <- struct{}{}:
				go s.handleStream(conn)
			default:
				_ = conn.Close() // too many handshakes in progress
			}
		case <-s.done:
			return
		}
	}
}

func (s *secureTransport) handlePacket(p *memberlist.Packet) {
	if packet, ok := s.g.opts.Guard.Open(p.Buf); ok {
		p.Buf = packet
	} else if !s.g.opts.Guard.Plain() {
		return // drop a packet that we cannot decrypt; its sender learns the reason when it opens a stream
	}
	select {
	case s.packets <- p:
	case <-s.done:
	}
}

// handleStream authenticates an incoming stream, within dialTimeout.
func (s *secureTransport) handleStream(conn net.Conn) {
	defer func() { <-s.handshakes }()
	// The handshake has no deadline of its own, so closing the connection is what interrupts it.
	timer := time.AfterFunc(dialTimeout, func() { _ = conn.Close() })
	defer timer.Stop()

	c, id, err := s.g.opts.Guard.Accept(conn)
	if err == nil && id == 0 && !s.g.opts.Guard.Plain() {
		s.rejectPlaintext(c)
	}
	isRejected := err != nil || id == 0 && !s.g.opts.Guard.Plain()
	if isRejected || !timer.Stop() {
		_ = conn.Close() // the incoming stream failed authentication or timed out
		return
	}

	select {
	case s.streams <- c:
	case <-s.done:
		_ = conn.Close() // the transport is shutting down
	}
}

// secretRequiredMessage is sent to a process that has no secret, which logs it. It must be shorter than 256 bytes.
const secretRequiredMessage = "the nodes of this cluster have a secret: start this one with the same secret"

// rejectPlaintext sends secretRequiredMessage as a memberlist error message: the byte 13, followed by a MessagePack map
// with the text under "Error".
func (s *secureTransport) rejectPlaintext(conn net.Conn) {
	s.g.mu.Lock()
	s.g.lastRejection = rejection{reason: "it has no secret, and this cluster has one", addr: conn.RemoteAddr().String()}
	s.g.mu.Unlock()
	read := make(chan struct{})
	go func() {
		defer close(read)
		_, _ = io.Copy(io.Discard, conn) // closing with unread input could reset the connection before the message arrives
	}()
	message := append([]byte("\x0d\x81\xa5Error\xda\x00"), byte(len(secretRequiredMessage)))
	_, _ = conn.Write(append(message, secretRequiredMessage...)) // best effort
	<-read
}

// PacketCh returns incoming packets after decryption.
func (s *secureTransport) PacketCh() <-chan *memberlist.Packet { return s.packets }

// StreamCh returns incoming streams after authentication.
func (s *secureTransport) StreamCh() <-chan net.Conn { return s.streams }

// Shutdown stops the underlying transport and then receiveLoop.
func (s *secureTransport) Shutdown() error {
	// Stop the underlying transport first, because its listeners block until receiveLoop has consumed what they
	// received.
	err := s.Transport.Shutdown()
	s.closing.Do(func() { close(s.done) })
	return err
}

// WriteTo sends a gossip packet to addr, encrypted as by WriteToAddress.
func (s *secureTransport) WriteTo(b []byte, addr string) (time.Time, error) {
	return s.WriteToAddress(b, memberlist.Address{Addr: addr})
}

// WriteToAddress sends a packet, encrypted if the peer has the secret or plaintext is not allowed.
func (s *secureTransport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	if s.shouldEncrypt(a) {
		b = s.g.opts.Guard.Seal(b)
	}
	return s.Transport.WriteTo(b, a.Addr)
}

// DialTimeout opens a gossip stream to addr, secured as by DialAddressTimeout.
func (s *secureTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return s.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

// DialAddressTimeout opens a stream, with TLS if the peer supports it or plaintext is not allowed.
func (s *secureTransport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	conn, err := s.Transport.DialTimeout(a.Addr, timeout)
	if err != nil || !s.shouldEncrypt(a) {
		return conn, err
	}
	timer := time.AfterFunc(timeout, func() { _ = conn.Close() })
	c, _, err := s.g.opts.Guard.Client(conn)
	if !timer.Stop() {
		err = os.ErrDeadlineExceeded
	}
	if err != nil {
		_ = conn.Close() // the handshake error in err is the one to report
		return nil, err
	}
	return c, nil
}

// shouldEncrypt reports whether traffic to a must be encrypted. That is always so unless plaintext is allowed and the
// peer has not announced that it has the secret.
func (s *secureTransport) shouldEncrypt(a memberlist.Address) bool {
	return !s.g.opts.Guard.Plain() || s.peerAt(a).Secured
}

// peerAt returns the metadata of the process at a, or the zero Peer if it is unknown.
func (s *secureTransport) peerAt(a memberlist.Address) ring.Peer {
	s.g.mu.Lock()
	defer s.g.mu.Unlock()
	if m, known := s.g.members[a.Name]; known {
		return m.peer
	}
	newest := member{}
	for _, m := range s.g.members {
		if m.addr == a.Addr && m.peer.Nonce >= newest.peer.Nonce {
			newest = m
		}
	}
	return newest.peer
}

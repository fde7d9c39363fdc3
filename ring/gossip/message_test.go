package gossip

import (
	"bytes"
	"compress/lzw"
	"encoding/binary"
	"io"
	"log"
	"log/slog"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/hengedb/henge/internal/testutil/must"
)

// The first byte of further messages of memberlist.
const (
	pushPullMessage = 6
	userMessage     = 8
	labelHeader     = 244
)

func withLabel(message []byte) []byte {
	return slices.Concat([]byte{labelHeader, byte(len(gossipLabel))}, []byte(gossipLabel), message)
}

func compressed(t testing.TB, message []byte) []byte {
	var b bytes.Buffer
	w := lzw.NewWriter(&b, lzw.LSB, 8)
	must.Get(w.Write(message))(t)
	must.Do(t, w.Close())
	return appendMsgpackMap([]byte{compressedMessage}, "Algo", uint64(0), "Buf", b.Bytes())
}

func compound(parts ...[]byte) []byte {
	b := []byte{compoundMessage, byte(len(parts))}
	for _, part := range parts {
		b = binary.BigEndian.AppendUint16(b, uint16(len(part)))
	}
	return append(b, slices.Concat(parts...)...)
}

// pushPull returns a push/pull message with one live process that has the given protocol versions.
func pushPull(versions ...byte) []byte {
	b := appendMsgpackMap([]byte{pushPullMessage}, "Nodes", uint64(1))
	return appendMsgpackMap(b, "Name", []byte("p"), "Addr", []byte{10, 9, 0, 1}, "Port", uint64(7422), "Vsn", versions)
}

// malformedStreams returns the messages on which memberlist panicked before v0.7.0.
func malformedStreams(t testing.TB) map[string][]byte {
	return map[string][]byte{
		"short version list":            pushPull(1),
		"compressed short version list": compressed(t, pushPull(1, 5, 2)),
		"empty compressed message":      compressed(t, nil),
		"huge user message":             appendMsgpackMap([]byte{userMessage}, "UserMsgLen", uint64(1<<62)),
	}
}

// A malformed stream is closed, whether it is a request or a response, and neither adds a peer nor ends the process.
func TestMessage_MalformedStream(t *testing.T) {
	for name, message := range malformedStreams(t) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newTestCluster(t)
				w.startAll(2)
				sender := w.net.attach(testAddr(99))

				request := must.Get(sender.DialTimeout(testAddr(1), time.Second))(t)
				must.Get(request.Write(withLabel(message)))(t)
				must.Get(io.ReadAll(request))(t)

				go func() {
					conn := <-sender.streams
					go func() { _, _ = io.Copy(io.Discard, conn) }() // ends with the stream
					_, _ = conn.Write(message)                       // fails if the process has closed the stream
				}()
				_, _ = w.open[1].list.Join([]string{testAddr(99)}) // either fails, or ignores the malformed state

				w.mustKeepPeers(5*time.Second, map[int]string{1: "n1 n2", 2: "n1 n2"})
			})
		})
	}
}

// Decompression is limited, however the compressed messages are nested.
func TestMessage_DecompressionLimit(t *testing.T) {
	half := compressed(t, make([]byte, maxPacketBytes/2+1))
	for _, tc := range []struct {
		name    string
		packet  []byte
		isValid bool
	}{
		{"within the limit", withLabel(half), true},
		{"truncated compound", compound(half, half)[:len(half)+10], true},
		{"beyond the limit", withLabel(compressed(t, make([]byte, maxPacketBytes+1))), false},
		{"two parts", withLabel(compound(half, half)), false},
		{"after a checksum", withLabel(append([]byte{checksumHeader, 0, 0, 0, 0}, compound(half, half)...)), false},
		{"nested", compressed(t, compound(compound(half), half)), false},
	} {
		if err := checkPacket(tc.packet); (err == nil) != tc.isValid {
			t.Errorf("%s: got %v", tc.name, err)
		}
	}
}

// Memberlist reads no more of a stream than the limit.
func TestMessage_StreamLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := newTestCluster(t).net
		peer := network.attach(testAddr(2))
		transport := newCheckedTransport(network.attach(testAddr(1)), slog.New(slog.DiscardHandler))
		defer func() { must.Do(t, transport.Shutdown()) }()

		go func() {
			conn := <-peer.streams
			_, _ = conn.Write(make([]byte, maxStreamBytes+1)) // fails once the reader has closed the stream
			_ = conn.Close()
		}()
		response := must.Get(transport.DialTimeout(testAddr(2), time.Second))(t)
		if read := must.Get(io.Copy(io.Discard, response))(t); read != maxStreamBytes {
			t.Errorf("read %d bytes, want %d", read, maxStreamBytes)
		}
		must.Do(t, response.Close())
	})
}

// A process of an early release, which compresses its packets and streams, can join and stays a member.
func TestMessage_CompressingPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		g := w.start(1)

		config := memberlist.DefaultLANConfig()
		config.Name = "early"
		config.Label = gossipLabel
		config.Transport = w.net.attach(testAddr(2))
		config.DisableTcpPings = true // so that only packets keep it alive
		config.Logger = log.New(io.Discard, "", 0)
		early := must.Get(memberlist.Create(config))(t)
		defer func() { _ = early.Shutdown() }() // the test transport never fails
		must.Get(early.Join([]string{testAddr(1)}))(t)

		time.Sleep(20 * time.Second)
		must.Get(early.Ping(g.memberName(), &net.UDPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 7422}))(t)
		if g.list.NumMembers() != 2 || early.NumMembers() != 2 {
			t.Errorf("the processes know %d and %d members, want 2", g.list.NumMembers(), early.NumMembers())
		}
	})
}

func FuzzMessage(f *testing.F) {
	for _, message := range malformedStreams(f) {
		f.Add(withLabel(message))
		f.Add(compound(message, message))
	}
	f.Fuzz(func(_ *testing.T, b []byte) {
		_ = checkPacket(b) // must not panic
	})
}

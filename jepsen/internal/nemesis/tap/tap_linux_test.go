//go:build long

package tap

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
)

// newTestNetwork creates real network namespaces, or skips the test if that is not permitted.
func newTestNetwork(t *testing.T, nodes int) *Network {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("needs root for network namespaces")
	}
	if _, err := os.Stat(tunDevicePath); err != nil {
		t.Skipf("needs %s: %v", tunDevicePath, err)
	}
	n, err := New(link.NewTable(1, nodes))
	if errors.Is(err, os.ErrPermission) {
		t.Skipf("needs permission to create network namespaces and TAP devices: %v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return n
}

func setLink(t *testing.T, n *Network, from, to int, s link.State) {
	t.Helper()
	must.Do(t, n.netSwitch.table.Set(link.Pair{From: from, To: to}, s))
}

// listenUDP opens a UDP socket in a node's namespace.
func listenUDP(t *testing.T, n *Network, node int) net.PacketConn {
	t.Helper()
	var c net.PacketConn
	must.Do(t, n.namespaces[node].runInside(func() (err error) {
		c, err = (&net.ListenConfig{}).ListenPacket(t.Context(), "udp4", n.Host(node)+":0")
		return err
	}))
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// sendDatagrams sends count datagrams. The channel yields the number received, once none has arrived for 500 ms.
func sendDatagrams(t *testing.T, n *Network, from, to, count int) <-chan int {
	t.Helper()
	out, in := listenUDP(t, n, from), listenUDP(t, n, to)
	got := make(chan int, 1)
	go func() {
		arrived, buffer := 0, make([]byte, 64)
		for {
			_ = in.SetReadDeadline(time.Now().Add(500 * time.Millisecond))
			if _, _, err := in.ReadFrom(buffer); err != nil {
				got <- arrived
				return
			}
			arrived++
		}
	}()
	for i := range count {
		must.Get(out.WriteTo(fmt.Appendf(nil, "%d", i), in.LocalAddr()))(t)
		if i%20 == 0 {
			time.Sleep(time.Millisecond) // avoid overflowing the device's queue
		}
	}
	return got
}

func TestNetwork_Datagrams(t *testing.T) {
	n := newTestNetwork(t, 3)
	for name, test := range map[string]struct {
		state     link.State
		low, high int // expected deliveries of 400 over the faulty link
		back      int // expected deliveries of 400 in the reverse direction
	}{
		"healthy link":      {link.State{}, 400, 400, 400},
		"one-way cut":       {link.State{Cut: true}, 0, 0, 400},
		"deaf link":         {link.State{Deaf: true}, 0, 0, 400},
		"30% loss":          {link.State{Loss: 0.3}, 230, 330, 400},
		"50% duplication":   {link.State{Duplicate: 0.5}, 550, 650, 400},
		"delay with jitter": {link.State{Delay: 20 * time.Millisecond, Jitter: 20 * time.Millisecond}, 400, 400, 400},
		"delay and loss":    {link.State{Delay: 5 * time.Millisecond, Loss: 0.3}, 230, 330, 400},
	} {
		t.Run(name, func(t *testing.T) {
			setLink(t, n, 0, 1, test.state)
			there, back, third := sendDatagrams(t, n, 0, 1, 400), sendDatagrams(t, n, 1, 0, 400), sendDatagrams(t, n, 0, 2, 400)
			if got := <-there; got < test.low || got > test.high {
				t.Errorf("%d of 400 arrived, want %d to %d", got, test.low, test.high)
			}
			if got := <-back; got != test.back {
				t.Errorf("%d of 400 arrived the other way, want %d", got, test.back)
			}
			if got := <-third; got != 400 {
				t.Errorf("%d of 400 arrived at a third node, want all", got)
			}
			setLink(t, n, 0, 1, link.State{})
		})
	}
}

// startEchoServer starts a TCP echo server in a node's namespace and returns its address.
func startEchoServer(t *testing.T, n *Network, node int) string {
	t.Helper()
	var l net.Listener
	must.Do(t, n.namespaces[node].runInside(func() (err error) {
		l, err = (&net.ListenConfig{}).Listen(t.Context(), "tcp4", n.Host(node)+":0")
		return err
	}))
	t.Cleanup(func() { _ = l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				_, _ = io.Copy(c, c)
				_ = c.Close()
			}()
		}
	}()
	return l.Addr().String()
}

// roundTrip measures how long the echo of one line takes.
func roundTrip(c net.Conn, timeout time.Duration) (time.Duration, error) {
	began := time.Now()
	if err := c.SetDeadline(began.Add(timeout)); err != nil {
		return 0, err
	}
	if _, err := c.Write([]byte("word\n")); err != nil {
		return 0, err
	}
	_, err := bufio.NewReader(c).ReadString('\n')
	return time.Since(began), err
}

func TestNetwork_Connections(t *testing.T) {
	n := newTestNetwork(t, 2)
	addr := startEchoServer(t, n, 1)
	c := must.Get(n.Dial(t.Context(), 0, "tcp", addr))(t)
	defer c.Close() //nolint:errcheck // the test is over
	base := must.Get(roundTrip(c, 5*time.Second))(t)
	setLink(t, n, 0, 1, link.State{Delay: 25 * time.Millisecond})
	setLink(t, n, 1, 0, link.State{Delay: 25 * time.Millisecond})
	slow, err := roundTrip(c, 5*time.Second)
	if err != nil || slow < 50*time.Millisecond {
		t.Errorf("round trip took %v with a delay of 25 ms each way (error %v), want at least 50 ms", slow, err)
	}
	n.netSwitch.table.Heal()
	setLink(t, n, 0, 1, link.State{Deaf: true})
	if _, err := roundTrip(c, 5*time.Second); err != nil {
		t.Errorf("round trip over a deaf link: %v; TCP must be unaffected", err)
	}
	setLink(t, n, 1, 0, link.State{Cut: true})
	if took, err := roundTrip(c, 300*time.Millisecond); !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Errorf("round trip with the reverse link cut took %v, error %v; want a timeout", took, err)
	}
	n.netSwitch.table.Heal()
	if _, err := roundTrip(c, 5*time.Second); err != nil {
		t.Errorf("round trip after healing: %v; the connection must survive", err)
	}
	t.Logf("round trip takes %v without faults, %v with 25 ms each way", base, slow)
}

// A client inside a node's namespace reaches that node even if all of its links are cut.
func TestNetwork_ClientsBypassFaults(t *testing.T) {
	n := newTestNetwork(t, 2)
	addr := startEchoServer(t, n, 1)
	setLink(t, n, 0, 1, link.State{Cut: true})
	setLink(t, n, 1, 0, link.State{Cut: true})
	c := must.Get(n.Dial(t.Context(), 1, "tcp", addr))(t)
	defer c.Close() //nolint:errcheck // the test is over
	if _, err := roundTrip(c, 5*time.Second); err != nil {
		t.Error(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	if _, err := n.Dial(ctx, 0, "tcp", addr); err == nil {
		t.Error("dial across a partition succeeded")
	}
}

// A process sees only the addresses of its own namespace, and none of them appears on the host.
func TestNetwork_ProcessIsolation(t *testing.T) {
	n := newTestNetwork(t, 2)
	cmd := exec.CommandContext(t.Context(), "cat", "/proc/net/fib_trie")
	var out strings.Builder
	cmd.Stdout = &out
	must.Do(t, n.Start(1, cmd))
	must.Do(t, cmd.Wait())
	if !strings.Contains(out.String(), n.Host(1)) || strings.Contains(out.String(), n.Host(0)+"\n") {
		t.Errorf("process does not see the routes of its own node:\n%s", out.String())
	}
	interfaces := must.Get(net.Interfaces())(t)
	for _, i := range interfaces {
		addrs := must.Get(i.Addrs())(t)
		for _, a := range addrs {
			if strings.HasPrefix(a.String(), n.Host(1)+"/") {
				t.Errorf("host has address %s: a thread of the test is still inside the namespace", a)
			}
		}
	}
}

func TestNetwork_CloseReleasesDescriptors(t *testing.T) {
	newTestNetwork(t, 1) // skips the test if namespaces are unavailable
	before := must.Get(os.ReadDir("/proc/self/fd"))(t)
	for range 3 {
		n := must.Get(New(link.NewTable(1, 5)))(t)
		must.Do(t, n.Close())
	}
	after := must.Get(os.ReadDir("/proc/self/fd"))(t)
	if len(after) > len(before) {
		t.Errorf("%d open file descriptors, up from %d", len(after), len(before))
	}
}

// A burst of large values must not overflow the queue of a healthy link, because the checkers know only the planned faults.
func TestNetwork_BurstLosesNoFrames(t *testing.T) {
	const streams, streamBytes = 12, 4 << 20
	n := newTestNetwork(t, 2)
	var listener net.Listener
	must.Do(t, n.namespaces[1].runInside(func() (err error) {
		listener, err = (&net.ListenConfig{}).Listen(t.Context(), "tcp", n.Host(1)+":0")
		return err
	}))
	t.Cleanup(func() { _ = listener.Close() })

	var transfers errgroup.Group
	for range streams {
		sender := must.Get(n.Dial(t.Context(), 0, "tcp", listener.Addr().String()))(t)
		receiver := must.Get(listener.Accept())(t)
		transfers.Go(func() error {
			_, err := sender.Write(make([]byte, streamBytes))
			return errors.Join(err, sender.Close())
		})
		transfers.Go(func() error {
			_, err := io.CopyN(io.Discard, receiver, streamBytes)
			return errors.Join(err, receiver.Close())
		})
	}
	must.Do(t, transfers.Wait())

	// The twelfth counter of a device is the number of frames that it has dropped instead of sending them.
	var devices []byte
	must.Do(t, n.namespaces[0].runInside(func() (err error) {
		devices, err = os.ReadFile("/proc/thread-self/net/dev")
		return err
	}))
	_, counters, _ := strings.Cut(string(devices), tapInterface+":")
	if dropped := strings.Fields(counters)[11]; dropped != "0" {
		t.Errorf("the sender's device has dropped %s frames", dropped)
	}
}

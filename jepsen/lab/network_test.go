package lab_test

import (
	"context"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
)

// echoPair is a connection from the host "client" to an echo server on the host "server".
type echoPair struct {
	net            *lab.Network
	client, server *lab.Host
	conn           net.Conn
}

func withEchoPair(t *testing.T, f func(t *testing.T, p echoPair)) {
	synctest.Test(t, func(t *testing.T) {
		p := echoPair{net: lab.NewNetwork(1)}
		p.client, p.server = p.net.Host("client"), p.net.Host("server")
		defer p.client.Kill()
		defer p.server.Kill()

		listener := must.Get(p.server.Listen("server:7"))(t)
		go func() {
			if conn, err := listener.Accept(); err == nil {
				_, _ = io.Copy(conn, conn) // ends with the connection
			}
		}()
		p.conn = must.Get(p.client.Dial(t.Context(), "server:7"))(t)
		f(t, p)
	})
}

// echoTimeout is far longer than any round trip on a link that is not cut.
const echoTimeout = time.Minute

// echo sends size bytes, and returns the time until as many have come back.
func (p echoPair) echo(size int) (time.Duration, error) {
	began := time.Now()
	if err := p.conn.SetDeadline(began.Add(echoTimeout)); err != nil {
		return 0, err
	}

	data := make([]byte, size)
	if _, err := p.conn.Write(data); err != nil {
		return time.Since(began), err
	}
	_, err := io.ReadFull(p.conn, data)
	return time.Since(began), err
}

// Each way to slow a link adds its time to a round trip, and Heal removes only the delay of Slow.
func TestNetwork_Delays(t *testing.T) {
	const size = 1000
	for name, c := range map[string]struct {
		delay            func(*lab.Network)
		want, wantHealed time.Duration
	}{
		"Slow":         {func(n *lab.Network) { n.Slow("client", "server", time.Second, 0) }, time.Second, 0},
		"SetDistance":  {func(n *lab.Network) { n.SetDistance("client", "server", time.Second) }, time.Second, time.Second},
		"SetBandwidth": {func(n *lab.Network) { n.SetBandwidth("client", "server", 8*size) }, 2 * time.Second, 2 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withEchoPair(t, func(t *testing.T, p echoPair) {
				c.delay(p.net)
				if took := must.Get(p.echo(size))(t); took.Round(time.Second) != c.want {
					t.Errorf("the round trip took %v, want %v", took, c.want)
				}

				p.net.Heal()
				if took := must.Get(p.echo(size))(t); took.Round(time.Second) != c.wantHealed {
					t.Errorf("after Heal, the round trip took %v, want %v", took, c.wantHealed)
				}
			})
		})
	}
}

// A cut link delays data until it is mended.
func TestNetwork_CutAndMend(t *testing.T) {
	withEchoPair(t, func(t *testing.T, p echoPair) {
		const outage = 10 * time.Second
		p.net.Cut("client", "server")
		time.AfterFunc(outage, func() { p.net.Mend("client", "server") })

		if took := must.Get(p.echo(1))(t); took < outage {
			t.Errorf("the round trip took %v, although the link was cut for %v", took, outage)
		}
	})
}

// A client notices a reset or a crash at once, but a power failure only by its timeout.
func TestNetwork_BrokenConnections(t *testing.T) {
	for name, c := range map[string]struct {
		fault    func(echoPair)
		wantWait time.Duration
		canDial  bool
	}{
		"Reset":    {fault: func(p echoPair) { p.net.Reset("client", "server") }, canDial: true},
		"Kill":     {fault: func(p echoPair) { p.server.Kill() }},
		"PowerOff": {fault: func(p echoPair) { p.server.PowerOff() }, wantWait: echoTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			withEchoPair(t, func(t *testing.T, p echoPair) {
				c.fault(p)
				if took, err := p.echo(1); err == nil || took.Round(time.Second) != c.wantWait {
					t.Errorf("the round trip ended after %v with the error %v, want an error after %v", took, err, c.wantWait)
				}

				ctx, cancel := context.WithTimeout(t.Context(), echoTimeout)
				defer cancel()
				if _, err := p.client.Dial(ctx, "server:7"); (err == nil) != c.canDial {
					t.Errorf("a new connection has the error %v, want success: %t", err, c.canDial)
				}
			})
		})
	}
}

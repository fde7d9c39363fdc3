package quick

import (
	"context"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
)

// A client of the previous release keeps its binary transport when the nodes are upgraded.
func TestUpgrade_PreviousRelease(t *testing.T) {
	ended := make(chan struct{})
	lane := &Lane{
		Server: &http.Server{IdleTimeout: time.Hour, WriteTimeout: time.Minute, ReadHeaderTimeout: time.Minute},
		Calls:  callFunc(echoValue), Ended: func() { close(ended) }, HungUp: func(context.Context) bool { return false }, Takes: func(string) bool { return true },
	}
	client, theirs := net.Pipe()
	must.Do(t, client.SetDeadline(time.Now().Add(time.Minute)))
	lane.Take(theirs)

	must.Get(client.Write(appendPut([]byte(wire.PreviousUpgrade), 7, false, "v")))(t)
	buffer := make([]byte, 1<<10)
	must.Get(io.ReadFull(client, buffer[:len(wire.Upgraded)]))(t)
	n := must.Get(client.Read(buffer))(t)
	if frame, _, err := wire.ReadFrame(buffer[:n]); err != nil || frame.ID != 7 {
		t.Errorf("received %q, %v; want the frame with ID 7", buffer[:n], err)
	}

	must.Do(t, client.Close())
	<-ended
	must.Do(t, lane.Close())
}

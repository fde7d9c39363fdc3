package redis_test

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// shrinkBuffers keeps the client's kernel from absorbing a pipeline or its replies.
func (c *client) shrinkBuffers() {
	tcp, _ := c.Conn.(*net.TCPConn)
	must.Do(c.t, tcp.SetReadBuffer(64<<10))
	must.Do(c.t, tcp.SetWriteBuffer(64<<10))
}

// A client that writes more than the socket buffers hold before it reads gets every reply, in order.
func TestPipeline_WrittenBeforeReading(t *testing.T) {
	n := openSecured(t, henge.Options{})
	c := n.login(n.root)
	c.shrinkBuffers()
	var commands, want []string
	for i := range 120 {
		value := strings.Repeat(fmt.Sprintf("%04d", i), 25_000)
		commands, want = append(commands, "SET k "+value, "GET k", "ECHO "+value), append(want, "+OK", value, value)
	}
	c.send(commands...)
	for i := range want {
		if got := c.readReply(); got != want[i] {
			t.Fatalf("reply %d is %.40q, want %.40q", i, got, want[i])
		}
	}
	n.awaitBuffered(func(bytes int) bool { return bytes == 0 })
}

// Input that is read ahead stays within half of the Redis budget, and is released when the client disconnects.
func TestPipeline_ReadAheadIsBounded(t *testing.T) {
	const maxBodies = 6 << 20
	n := openSecured(t, henge.Options{MaxBodies: maxBodies})
	c := n.login(n.root)
	c.shrinkBuffers()
	c.expect("SET k "+strings.Repeat("v", 500_000), "+OK")
	written := make(chan error)
	go func() {
		_, err := c.Write([]byte(strings.Repeat("GET k\r\n", 8<<20)))
		written <- err
	}()
	n.awaitBuffered(func(bytes int) bool { return bytes > maxBodies/3-20_000 })
	n.login(n.root).expect("SET other "+strings.Repeat("v", 100_000), "+OK")
	if held := n.bufferedBytes(); held > maxBodies/3 {
		t.Errorf("%d bytes are buffered, want at most %d", held, maxBodies/3)
	}
	must.Do(t, c.Close())
	if err := <-written; err == nil {
		t.Error("the node read the whole pipeline")
	}
	n.awaitBuffered(func(bytes int) bool { return bytes == 0 })
}

// The queue takes far more small commands than it would if each had a reservation of its own.
func TestMulti_ManySmallCommands(t *testing.T) {
	const count = 10_000 // with a tenth of the default budget
	n := openSecured(t, henge.Options{MaxBodies: 96 << 20 / 10})
	n.request("PUT", "/v1/cluster/settings", `{"max_value_bytes":1000}`)
	c := n.login(n.root)
	c.send(slices.Concat([]string{"MULTI"}, slices.Repeat([]string{"ECHO " + strings.Repeat("v", 130)}, count), []string{"EXEC"})...)
	for i := range count + 1 {
		if got := c.readReply(); got[0] != '+' {
			t.Fatalf("reply %d is %q", i, got)
		}
	}
	if got := len(strings.Fields(c.readReply())); got != count {
		t.Errorf("%d replies to EXEC, want %d", got, count)
	}
	n.awaitBuffered(func(bytes int) bool { return bytes == 0 })
}

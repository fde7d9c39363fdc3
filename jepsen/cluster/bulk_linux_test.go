//go:build long

package cluster

import (
	"bufio"
	"bytes"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

const bulkKeys = 10000 // per path and round

var bulkValue = strings.Repeat("v", 100)

// bulkPath is one way to read or write many keys.
type bulkPath struct {
	name           string
	baseline       string // the path to compare with, which precedes this one
	keysPerRequest int
	clients        int
	send           func(keys []string) error
}

// BenchmarkBulk reports the nodes' CPU time per 100-byte key: in µs for single requests, and as a ratio to those for the
// other paths. Each iteration runs every path once, and the results are medians, so use -benchtime=7x or more.
// HENGE_BINARY selects another build.
func BenchmarkBulk(b *testing.B) {
	for _, nodes := range []int{3, 5} {
		b.Run(fmt.Sprintf("nodes=%d", nodes), func(b *testing.B) {
			redisAddr := fmt.Sprintf("127.0.0.1:%d", must.Get(FreePorts(b.Context(), 1))(b))
			c := Run(b, Options{Nodes: nodes, Binary: os.Getenv("HENGE_BINARY"), Each: func(i int) []string {
				if i > 0 {
					return nil
				}
				return []string{"--redis", redisAddr}
			}})
			measureBulk(b, c, bulkPaths(b, c, redisAddr))
		})
	}
}

func measureBulk(b *testing.B, c *Cluster, paths []bulkPath) {
	b.Helper()
	keys := make([]string, bulkKeys)
	for i := range keys {
		keys[i] = fmt.Sprintf("key-%d", i)
	}

	samples := map[string][]float64{}
	for b.Loop() {
		micros := map[string]float64{"": 1}
		for _, path := range paths {
			before := clusterCPU(b, c)
			var clients errgroup.Group
			clients.SetLimit(path.clients)
			for part := range slices.Chunk(keys, path.keysPerRequest) {
				clients.Go(func() error { return path.send(part) })
			}
			must.Do(b, clients.Wait())
			time.Sleep(50 * time.Millisecond) // include the work of the slowest replica

			micros[path.name] = float64((clusterCPU(b, c) - before).Microseconds()) / bulkKeys
			samples[path.name] = append(samples[path.name], micros[path.name]/micros[path.baseline])
		}
	}

	for name, values := range samples {
		slices.Sort(values)
		b.ReportMetric(values[len(values)/2], name)
	}
}

func clusterCPU(b *testing.B, c *Cluster) (total time.Duration) {
	b.Helper()
	for _, n := range c.Nodes() {
		var used unix.Timespec
		must.Do(b, unix.ClockGettime(int32(^n.PID()<<3|2), &used)) // the ID that clock_getcpuclockid(3) returns
		total += time.Duration(used.Nano())
	}
	return total
}

func bulkPaths(b *testing.B, c *Cluster, redisAddr string) []bulkPath {
	b.Helper()
	const clients = 4
	conns := make(chan *bufio.ReadWriter, clients)
	for range clients {
		conn := must.Get(new(net.Dialer).DialContext(b.Context(), "tcp", redisAddr))(b)
		b.Cleanup(func() { must.Do(b, conn.Close()) })
		conns <- bufio.NewReadWriter(bufio.NewReader(conn), bufio.NewWriter(conn))
	}
	redis := func(command, perKey string) func([]string) error {
		return func(keys []string) error {
			conn := <-conns
			defer func() { conns <- conn }()
			return sendInline(conn, command, perKey, keys)
		}
	}
	must.Do(b, redis("SET", " %s 1")([]string{"create-bucket"}))

	// A pinned client sends every key to one node, as a plain HTTP client does.
	open := func(o client.Options) *client.Bucket {
		o.URLs = []string{c.Nodes()[0].URL}
		opened := must.Get(client.New(o))(b)
		b.Cleanup(func() { must.Do(b, opened.Close()) })
		return opened.Bucket("redis")
	}
	routed := open(client.Options{})
	pinned := open(client.Options{Pinned: true})

	put := func(keys []string) error {
		_, err := routed.Put(b.Context(), keys[0], []byte(bulkValue), request.WriteOptions{})
		return err
	}
	get := func(keys []string) error {
		_, err := routed.Get(b.Context(), keys[0], request.ReadOptions{})
		return err
	}
	return []bulkPath{
		{"put-µs", "", 1, 64, put},
		{"batch300/put", "put-µs", 300, clients, batchSender(b, routed)},
		{"batch3000/put", "put-µs", 3000, clients, batchSender(b, routed)},
		{"http100/put", "put-µs", 100, clients, batchSender(b, pinned)},
		{"mset100/put", "put-µs", 100, clients, redis("MSET", " %s "+bulkValue)},
		{"set16/put", "put-µs", 16, clients, redis("", "SET %s "+bulkValue+"\r\n")},
		{"set100/put", "put-µs", 100, clients, redis("", "SET %s "+bulkValue+"\r\n")},
		{"import/put", "put-µs", bulkKeys, 1, importSender(b, c)},
		{"get-µs", "", 1, 64, get},
		{"mget100/get", "get-µs", 100, clients, redis("MGET", " %s")},
		{"mget1000/get", "get-µs", 1000, clients, redis("MGET", " %s")},
		{"get16/get", "get-µs", 16, clients, redis("", "GET %s\r\n")},
	}
}

func batchSender(b *testing.B, bucket *client.Bucket) func([]string) error {
	b.Helper()
	return func(keys []string) error {
		items := make([]request.Item, len(keys))
		for i, key := range keys {
			items[i] = request.Item{Put: key, Value: []byte(bulkValue)}
		}
		for _, result := range bucket.Batch(b.Context(), items, request.BatchOptions{}) {
			if result.Err != nil {
				return result.Err
			}
		}
		return nil
	}
}

// sendInline sends a Redis command with perKey appended for each key or, without a command, one command per key. It fails
// on an error reply or a missing value.
func sendInline(conn *bufio.ReadWriter, command, perKey string, keys []string) error {
	_, _ = fmt.Fprint(conn, command) // Flush returns the errors of all writes
	for _, key := range keys {
		_, _ = fmt.Fprintf(conn, perKey, key)
	}
	replies := len(keys)
	if command != "" {
		_, _ = fmt.Fprint(conn, "\r\n")
		replies = 1
	}
	if err := conn.Flush(); err != nil {
		return err
	}

	for replies > 0 {
		line, err := conn.ReadSlice('\n')
		switch {
		case err != nil:
			return err
		case line[0] == '-', bytes.HasPrefix(line, []byte("$-1")):
			return fmt.Errorf("unexpected Redis reply %q", line)
		case line[0] == '*':
			replies = len(keys)
		case line[0] != '$':
			replies--
		}
	}
	return nil
}

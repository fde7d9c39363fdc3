package integration

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// A node that was down receives every acknowledged write through hinted handoff, without any read repair.
func TestHandoff_RestartedNodeCatchesUp(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, size := range map[string]int{"three nodes, reference hints": 3, "five nodes, fallback hints": 5} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, size, func(t *testing.T, c *testCluster) {
				down := size - 1
				c.close(down)
				const each = 100
				var clients sync.WaitGroup
				for i := range down {
					clients.Go(func() {
						for k := range each {
							key := fmt.Sprintf("key-%d-%d", i, k)
							if _, err := c.nodes[i].Bucket("default").Put(t.Context(), key, []byte(key), henge.WriteOptions{}); err != nil {
								t.Errorf("put %s: %v", key, err)
							}
						}
					})
				}
				clients.Wait()
				if hints := c.countHints(); hints == 0 {
					t.Fatal("no hints are stored for the node that is down")
				}
				c.open(down)
				c.waitReady()
				time.Sleep(time.Minute)
				if hints := c.countHints(); hints != 0 {
					t.Errorf("%d hints remain a minute after the restart", hints)
				}
				for i := range down {
					for k := range each {
						checkReplicas(t, c, fmt.Sprintf("key-%d-%d", i, k))
					}
				}
			})
		})
	}
}

// checkReplicas verifies that all three primaries store the same object.
func checkReplicas(t *testing.T, c *testCluster, key string) {
	t.Helper()
	e, err := c.nodes[0].Explain(t.Context(), "default", key)
	if err != nil {
		t.Fatal(err)
	}
	digests := make(map[string]bool)
	primaries := 0
	for _, r := range e.Replicas {
		if r.Role == "primary" {
			primaries++
			digests[r.Digest] = true
		}
	}
	if primaries != 3 || len(digests) != 1 || digests[""] {
		t.Errorf("%s: %d primaries with digests %v", key, primaries, digests)
	}
}

// If too few nodes are up, a write fails immediately, names the missing replicas and stores nothing.
func TestPut_QuorumLost(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		c.close(1)
		c.close(2)
		time.Sleep(3 * time.Second) // an earlier request would wait in case the nodes are restarting
		for _, m := range c.nodes[0].Status(t.Context()).Members {
			if up := m.Name == "n1"; up != (m.Health == "up") {
				t.Errorf("%s is %s", m.Name, m.Health)
			}
		}
		started := time.Now()
		_, err := c.nodes[0].Bucket("default").Put(t.Context(), "k", []byte("v"), henge.WriteOptions{Timeout: 10 * time.Second})
		var quorum *henge.QuorumError
		if !errors.As(err, &quorum) || quorum.Got != 0 || quorum.Need != 2 || len(quorum.Replicas) != 2 || quorum.Outcome != henge.None {
			t.Fatalf("put: %v", err)
		}
		for _, r := range quorum.Replicas {
			if r.Result != "down" || r.Detail == "" || r.Role != "primary" {
				t.Errorf("%s: %s %s %q; want a primary that is down, and why", r.Name, r.Role, r.Result, r.Detail)
			}
		}
		if took := time.Since(started); took > 0 {
			t.Errorf("failed after %v, want immediately", took)
		}
		if _, err := c.nodes[0].Bucket("default").Put(t.Context(), "k", []byte("v"), henge.WriteOptions{W: 1, IfNoneMatch: "*"}); err != nil {
			t.Errorf("create-only put with W=1 after the failed put: %v", err)
		}
	})
}

// After Put returns, the write may still be sent to a fallback for an unresponsive replica. By then the caller may have
// reused its buffers.
func TestPut_CopiesCallerBuffers(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, put := range map[string]func(*testing.T, *henge.Bucket, []byte, map[string]string){
		"a put": func(t *testing.T, b *henge.Bucket, value []byte, meta map[string]string) {
			must.Get(b.Put(t.Context(), "k", value, henge.WriteOptions{W: 1, Meta: meta}))(t)
		},
		"a put in a batch": func(t *testing.T, b *henge.Bucket, value []byte, meta map[string]string) {
			must.Do(t, b.Batch(t.Context(), []henge.Item{{Put: "k", Value: value, Write: henge.WriteOptions{Meta: meta}}}, henge.BatchOptions{W: 1})[0].Err)
		},
		"a put that returns the value": func(t *testing.T, b *henge.Bucket, value []byte, meta map[string]string) {
			receipt := must.Get(b.Put(t.Context(), "k", value, henge.WriteOptions{W: 1, Meta: meta, Return: true}))(t)
			copy(receipt.Value.Siblings[0].Data, "something else")
		},
	} {
		t.Run(name, func(t *testing.T) { testBufferReuse(t, put) })
	}
}

// testBufferReuse puts a value through each replica while another replica is unreachable, and then overwrites the value
// and metadata that it passed in.
func testBufferReuse(t *testing.T, put func(*testing.T, *henge.Bucket, []byte, map[string]string)) {
	t.Helper()
	withCluster(t, 5, func(t *testing.T, c *testCluster) {
		e := must.Get(c.nodes[0].Explain(t.Context(), "default", "k"))(t)
		var primaries []int
		for i := range c.nodes {
			for _, p := range e.Preference {
				if p.Name == hostOf(i) && p.Role == request.Primary {
					primaries = append(primaries, i)
				}
			}
		}
		for i := range 2 * len(primaries) {
			by, down := primaries[i%3], primaries[(i+1+i/3)%3]
			c.net.Cut(hostOf(by), hostOf(down))
			value, meta := []byte("as it was put"), map[string]string{"is": "as it was put"}
			put(t, c.nodes[by].Bucket("default"), value, meta)
			copy(value, "something else")
			meta["is"] = "something else"
			c.net.Kill(hostOf(down))
			c.net.Mend(hostOf(by), hostOf(down))
			time.Sleep(10 * time.Second)
			_ = c.nodes[down].Close() // fails because Kill closed its listener
			c.open(down)
			c.waitReady()
			time.Sleep(time.Minute)
			for i, n := range c.nodes {
				v, err := n.Bucket("default").Get(t.Context(), "k", henge.ReadOptions{R: 1})
				if err != nil || len(v.Siblings) != 1 {
					t.Fatalf("node %d: %+v, %v", i, v, err)
				}
				got := []string{string(v.Siblings[0].Data), v.Siblings[0].Meta["is"]}
				if diff := cmp.Diff([]string{"as it was put", "as it was put"}, got); diff != "" {
					t.Errorf("at node %d (-want +got):\n%s", i, diff)
				}
			}
		}
	})
}

// Clients send a put and disconnect before the server reads it, as during a process pause. The abandoned puts must not
// overwrite later writes.
func TestConnContext_DropsAbandonedWrites(t *testing.T) {
	t.Run("Attach", func(t *testing.T) { testAbandonedWrites(t, (*henge.Node).Attach) })
	t.Run("Handler", func(t *testing.T) {
		testAbandonedWrites(t, func(node *henge.Node, server *http.Server) {
			server.Handler = node.Handler()
			server.ConnContext = henge.ConnContext
		})
	})
}

func testAbandonedWrites(t *testing.T, mount func(*henge.Node, *http.Server)) {
	node := must.Get(henge.Open(t.Context(), t.TempDir(), henge.Options{}))(t)
	defer func() { _ = node.Close() }()
	must.Do(t, node.Ready(t.Context()))
	l := must.Get((&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0"))(t)

	const keys = 40
	b := node.Bucket("default")
	var read sync.WaitGroup
	read.Add(keys)
	for i := range keys {
		conn := must.Get((&net.Dialer{}).DialContext(t.Context(), "tcp", l.Addr().String()))(t)
		must.Get(fmt.Fprintf(conn, "PUT /v1/buckets/default/keys/%d HTTP/1.1\r\nHost: henge\r\nContent-Length: 5\r\n\r\nfirst", i))(t)
		must.Do(t, conn.Close())
		must.Get(b.Put(t.Context(), fmt.Sprint(i), []byte("second"), henge.WriteOptions{}))(t)
	}

	server := &http.Server{
		ReadHeaderTimeout: time.Minute,
		ConnState: func(_ net.Conn, s http.ConnState) {
			if s == http.StateClosed {
				read.Done()
			}
		},
	}
	mount(node, server)
	served := make(chan error, 1)
	go func() { served <- server.Serve(l) }()
	read.Wait()
	if err := server.Close(); err != nil {
		t.Error(err)
	}
	if err := <-served; !errors.Is(err, http.ErrServerClosed) {
		t.Error(err)
	}

	for i := range keys {
		v, err := b.Get(t.Context(), fmt.Sprint(i), henge.ReadOptions{})
		if data, one := v.Bytes(); !one || string(data) != "second" {
			t.Errorf("key %d has %d siblings, %q, %v", i, len(v.Siblings), data, err)
		}
	}
}

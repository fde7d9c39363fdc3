//go:build long

package sim_test

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// splitCluster has five nodes, and hands out keys that all have the same three primaries.
type splitCluster struct {
	*sim.Lab
	t         *testing.T
	primaries []string
	fallbacks []string
	lastKey   int
}

func newSplitCluster(t *testing.T, l *sim.Lab) *splitCluster {
	for name, policy := range map[string]string{"redis": "lww", "documents": "merge"} {
		must.Get(l.Node("n1").Process().CreateBucket(t.Context(), name, henge.BucketChange{Policy: &policy}))(t)
	}
	time.Sleep(time.Second) // for all nodes to learn of them

	c := &splitCluster{Lab: l, t: t}
	c.primaries = c.primariesOf("default", "k")
	c.fallbacks = slices.DeleteFunc(l.Names(), func(name string) bool { return slices.Contains(c.primaries, name) })
	return c
}

func (c *splitCluster) primariesOf(bucket, key string) []string {
	list := must.Get(c.Node("n1").Process().Explain(c.t.Context(), bucket, key))(c.t).Preference
	return slices.Sorted(slices.Values([]string{list[0].Name, list[1].Name, list[2].Name}))
}

// newKey returns an unused key, after it has stored value there. It needs all nodes.
func (c *splitCluster) newKey(bucket, value string) string {
	for {
		c.lastKey++
		key := fmt.Sprint("key-", c.lastKey)
		if slices.Equal(c.primariesOf(bucket, key), c.primaries) {
			must.Get(c.Node("n1").Process().Bucket(bucket).Put(c.t.Context(), key, []byte(value), henge.WriteOptions{W: henge.All}))(c.t)
			return key
		}
	}
}

// split separates the given nodes from the others, and waits until all have noticed.
func (c *splitCluster) split(side []string) {
	c.Net.Split(side, slices.DeleteFunc(c.Names(), func(name string) bool { return slices.Contains(side, name) }))
	time.Sleep(15 * time.Second)
}

func (c *splitCluster) httpClient() *http.Client {
	host := c.Net.Host("shop")
	dial := func(ctx context.Context, _, address string) (net.Conn, error) { return host.Dial(ctx, address) }
	return &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
}

// handles returns a bucket of the embedded node, and of a client that uses only that node.
func (c *splitCluster) handles(node, bucket string) (embedded *henge.Bucket, remote *client.Bucket) {
	pinned := must.Get(client.New(client.Options{URLs: []string{c.Node(node).URL()}, Pinned: true, HTTP: c.httpClient()}))(c.t)
	c.t.Cleanup(func() { must.Do(c.t, pinned.Close()) })
	return c.Node(node).Process().Bucket(bucket), pinned.Bucket(bucket)
}

// send makes an HTTP request for a key. The header has alternating names and values.
func (c *splitCluster) send(node, method, bucket, key, body string, header ...string) (status int, got http.Header, text string) {
	url := c.Node(node).URL() + "/v1/buckets/" + bucket + "/keys/" + key
	req := must.Get(http.NewRequestWithContext(c.t.Context(), method, url, strings.NewReader(body)))(c.t)
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}

	response := must.Get(c.httpClient().Do(req))(c.t) //nolint:bodyclose // closed below
	text = string(must.Get(io.ReadAll(response.Body))(c.t))
	must.Do(c.t, response.Body.Close())
	return response.StatusCode, response.Header, text
}

// redis sends inline commands, and returns all replies on one line.
func (c *splitCluster) redis(node string, commands ...string) string {
	conn := must.Get(c.Net.Host("shop").Dial(c.t.Context(), c.Node(node).RedisAddr()))(c.t)
	defer func() { must.Do(c.t, conn.Close()) }()
	must.Get(io.WriteString(conn, strings.Join(commands, "\r\n")+"\r\nQUIT\r\n"))(c.t)

	var replies []string
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		replies = append(replies, lines.Text())
	}
	return strings.TrimSuffix(strings.Join(replies, " "), " +OK")
}

// No kind of read reports a key as absent while only fallbacks respond.
func TestFallbacksOnly_KeyIsNotAbsent(t *testing.T) {
	sim.Test(t, sim.Options{Nodes: 5, Seed: 1}, func(t *testing.T, l *sim.Lab) {
		c := newSplitCluster(t, l)
		key := c.newKey("default", "1")
		redisKey := c.newKey("redis", "1")
		c.split(c.fallbacks)

		ctx := t.Context()
		for _, node := range c.fallbacks {
			expect := func(call string, err error) {
				if !errors.Is(err, henge.ErrNoReplica) || errors.Is(err, henge.ErrNotFound) {
					t.Errorf("%s through %s: %v", call, node, err)
				}
			}

			embedded, remote := c.handles(node, "default")
			embeddedNear, remoteNear := embedded.Near(henge.NearOptions{}), remote.Near(client.NearOptions{})
			for name, b := range map[string]kv.ExtendedBucket{"node": embedded, "client": remote, "node's cache": embeddedNear, "client's cache": remoteNear} {
				for _, o := range []henge.ReadOptions{{}, {NoValue: true}} {
					_, err := b.Get(ctx, key, o)
					expect(fmt.Sprintf("%s: get with %+v", name, o), err)
				}
				for _, result := range b.Batch(ctx, []henge.Item{{Get: key}, {Get: key}}, henge.BatchOptions{}) {
					expect(name+": batch", result.Err)
				}

				for _, result := range []error{henge.ErrNotFound, henge.ErrUnchanged, henge.ErrDelete} {
					_, err := kv.JSON[int]{Bucket: b, Merge: sumOf}.UpdateWith(ctx, key, kv.UpdateOptions{}, func(int, bool) (int, error) {
						return 0, result
					})
					expect(fmt.Sprintf("%s: update whose function returns %q", name, result), err)
				}
			}
			embeddedNear.Close()
			remoteNear.Close()

			for _, request := range [][]string{{"GET"}, {"HEAD"}, {"PUT", "If-Match", `"a", "b"`}} {
				status, header, _ := c.send(node, request[0], "default", key, "", request[1:]...)
				if status != http.StatusServiceUnavailable || header.Get("Henge-Problem") != "no_replica" {
					t.Errorf("%q through %s: %d %s", request, node, status, header.Get("Henge-Problem"))
				}
			}

			for _, command := range []string{"GET ", "MGET ", "EXISTS ", "TTL "} {
				if reply := c.redis(node, command+redisKey); !strings.HasPrefix(reply, "-UNAVAILABLE no replica") {
					t.Errorf("%sthrough %s: %s", command, node, reply)
				}
			}
		}
	})
}

func sumOf(values []int) (sum int, err error) {
	for _, v := range values {
		sum += v
	}
	return sum, nil
}

// mergeableWrite is a write that must need no majority of the primaries, because it can be merged with those of the
// other side of a network partition.
type mergeableWrite struct {
	bucket string
	run    func(c *splitCluster, node string, b kv.ExtendedBucket, key string) error
}

func mergeableWrites(ctx context.Context) map[string]mergeableWrite {
	put := func(_ *splitCluster, _ string, b kv.ExtendedBucket, key string) error {
		_, err := b.Put(ctx, key, []byte(`{}`), henge.WriteOptions{})
		return err
	}
	setField := func(fields map[string]int) (map[string]int, error) { return map[string]int{"a": fields["a"] + 1}, nil }
	newest := func(values []map[string]int) (map[string]int, error) { return values[len(values)-1], nil }

	return map[string]mergeableWrite{
		"put":             {"default", put},
		"put of lww":      {"redis", put},
		"put of document": {"documents", put},
		"delete": {"redis", func(_ *splitCluster, _ string, b kv.ExtendedBucket, key string) error {
			_, err := b.Delete(ctx, key, henge.WriteOptions{})
			return err
		}},
		"delete with a context": {"default", func(_ *splitCluster, _ string, b kv.ExtendedBucket, key string) error {
			receipt, putErr := b.Put(ctx, key, []byte(`{}`), henge.WriteOptions{})
			_, err := b.Delete(ctx, key, henge.WriteOptions{Context: receipt.Context})
			return errors.Join(putErr, err)
		}},
		"renewal": {"redis", func(c *splitCluster, node string, b kv.ExtendedBucket, key string) error {
			putErr := put(c, node, b, key) // fallbacks can renew only a value that they have
			_, err := b.Renew(ctx, key, time.Hour)
			return errors.Join(putErr, err)
		}},
		"document update": {"documents", func(_ *splitCluster, _ string, b kv.ExtendedBucket, key string) error {
			_, err := b.Merge(ctx, key, henge.Inc("a", 1))
			return err
		}},
		"update with a merge function": {"default", func(_ *splitCluster, _ string, b kv.ExtendedBucket, key string) error {
			_, err := kv.JSON[map[string]int]{Bucket: b, Merge: newest}.Update(ctx, key, setField)
			return err
		}},
		"update in a merge bucket": {"documents", func(_ *splitCluster, _ string, b kv.ExtendedBucket, key string) error {
			_, err := kv.JSON[map[string]int]{Bucket: b}.Update(ctx, key, setField)
			return err
		}},
		"update over plain HTTP": {"default", func(c *splitCluster, node string, _ kv.ExtendedBucket, key string) error {
			return c.updateOverHTTP(node, "default", key)
		}},
		"update over plain HTTP in a merge bucket": {"documents", func(c *splitCluster, node string, _ kv.ExtendedBucket, key string) error {
			return c.updateOverHTTP(node, "documents", key)
		}},
		"transaction": {"redis", func(c *splitCluster, node string, _ kv.ExtendedBucket, key string) error {
			replies := c.redis(node, "MULTI", "DEL "+key, "SET "+key+" v", "EXPIRE "+key+" 60", "EXEC")
			if !strings.HasSuffix(replies, " +OK :1") {
				return errors.New(replies)
			}
			return nil
		}},
	}
}

// updateOverHTTP sends the requests of an update as a program without a client library does. It writes only after a
// value or a 404.
func (c *splitCluster) updateOverHTTP(node, bucket, key string) error {
	status, header, text := c.send(node, "GET", bucket, key, "", "Read-Intent", "update", "Update-Age", "1")
	condition := []string{"If-Match", header.Get("Etag")}
	switch {
	case status == http.StatusNotFound && strings.Contains(text, `"no_replica":true`):
		condition = []string{"If-None-Match", "*"}
	case status != http.StatusOK:
		return fmt.Errorf("read: %d %s", status, text)
	}

	status, _, text = c.send(node, "PUT", bucket, key, `{"a":2}`, append(condition, "Henge-Context", header.Get("Henge-Context"), "Idempotency-Key", key)...)
	if status != http.StatusCreated && status != http.StatusNoContent {
		return fmt.Errorf("write: %d %s", status, text)
	}
	return nil
}

// Both sides of a network partition accept the writes that can be merged, even if one has no primary of the key.
func TestFallbacksOnly_BothSidesAcceptWrites(t *testing.T) {
	for name, minority := range map[string]func(c *splitCluster) []string{
		"two fallbacks":            func(c *splitCluster) []string { return c.fallbacks },
		"a primary and a fallback": func(c *splitCluster) []string { return []string{c.fallbacks[0], c.primaries[2]} },
	} {
		t.Run(name, func(t *testing.T) {
			sim.Test(t, sim.Options{Nodes: 5, Seed: 1}, func(t *testing.T, l *sim.Lab) {
				c := newSplitCluster(t, l)
				var calls []func()
				for _, node := range []string{c.fallbacks[0], c.primaries[0]} {
					for kind, write := range mergeableWrites(t.Context()) {
						embedded, remote := c.handles(node, write.bucket)
						for _, b := range []kv.ExtendedBucket{embedded, remote} {
							key := c.newKey(write.bucket, `{"a":1}`)
							calls = append(calls, func() {
								if err := write.run(c, node, b, key); err != nil {
									t.Errorf("%s through %s with %T: %v", kind, node, b, err)
								}
							})
						}
					}
				}

				c.split(minority(c))
				for _, call := range calls {
					call()
				}
			})
		})
	}
}

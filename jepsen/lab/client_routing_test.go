package lab_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/lab"
)

// The Go client finds the side of a network partition that has a key's quorum, although its layout lists those nodes as
// down, and the other side has enough nodes to use up its retries.
func TestClient_FindsSideWithQuorum(t *testing.T) {
	lab.Test(t, lab.Options{Nodes: 7, Seed: 1}, func(t *testing.T, l *lab.Lab) {
		l.Net.Split(l.Names()[:4], l.Names()[4:])
		time.Sleep(15 * time.Second)

		host := l.Net.Host("shop")
		transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return host.Dial(ctx, address) }}
		defer transport.CloseIdleConnections()
		seed := l.Node("n1").Process()
		c := must.Get(client.New(client.Options{URLs: []string{"http://" + seed.Addrs().HTTP}, HTTP: &http.Client{Transport: transport}}))(t)
		defer func() { must.Do(t, c.Close()) }()

		// The first response makes the client fetch the layout.
		bucket := c.Bucket("default")
		must.Get(c.Buckets(t.Context()))(t)
		time.Sleep(time.Second)

		strict := henge.WriteOptions{Strict: henge.On}
		farKeys := 0
		for i := range 12 {
			key := fmt.Sprint("key-", i)
			if _, err := seed.Bucket("default").Put(t.Context(), key, nil, strict); err == nil {
				continue
			}
			farKeys++

			must.Get(bucket.Put(t.Context(), key, nil, strict))(t)
			must.Get(bucket.Get(t.Context(), key, henge.ReadOptions{Strict: henge.On}))(t)
			must.Do(t, bucket.Batch(t.Context(), []henge.Item{{Put: key}}, henge.BatchOptions{Strict: henge.On})[0].Err)
		}
		if farKeys == 0 {
			t.Error("no key has its quorum on the other side")
		}
	})
}

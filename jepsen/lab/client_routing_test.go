package lab_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/lab"
	"github.com/hengedb/henge/replication/request"
)

var strictWrite = henge.WriteOptions{Strict: henge.On}

// forKeysWithoutQuorum lets fault separate the last three of seven nodes from the others, which are enough to use up a
// call's retries. It calls f for some keys that need those three, with a client whose layout lists them as down.
func forKeysWithoutQuorum(t *testing.T, fault func(*lab.Lab), f func(t *testing.T, bucket *client.Bucket, key string)) {
	lab.Test(t, lab.Options{Nodes: 7, Seed: 1}, func(t *testing.T, l *lab.Lab) {
		fault(l)
		time.Sleep(15 * time.Second)

		host := l.Net.Host("shop")
		transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return host.Dial(ctx, address) }}
		defer transport.CloseIdleConnections()
		seed := l.Node("n1")
		c := must.Get(client.New(client.Options{URLs: []string{seed.URL()}, HTTP: &http.Client{Transport: transport}}))(t)
		defer func() { must.Do(t, c.Close()) }()

		// The first response makes the client fetch the layout.
		must.Get(c.Buckets(t.Context()))(t)
		time.Sleep(time.Second)

		keys := 0
		for i := range 12 {
			key := fmt.Sprint("key-", i)
			if _, err := seed.Process().Bucket("default").Put(t.Context(), key, nil, strictWrite); err != nil {
				keys++
				f(t, c.Bucket("default"), key)
			}
		}
		if keys == 0 {
			t.Error("every key has its quorum")
		}
	})
}

// The Go client finds the side of a network partition that has a key's quorum.
func TestClient_FindsSideWithQuorum(t *testing.T) {
	split := func(l *lab.Lab) { l.Net.Split(l.Names()[:4], l.Names()[4:]) }
	forKeysWithoutQuorum(t, split, func(t *testing.T, bucket *client.Bucket, key string) {
		must.Get(bucket.Put(t.Context(), key, nil, strictWrite))(t)
		must.Get(bucket.Get(t.Context(), key, henge.ReadOptions{Strict: henge.On}))(t)
		must.Do(t, bucket.Batch(t.Context(), []henge.Item{{Put: key}}, henge.BatchOptions{Strict: henge.On})[0].Err)
	})
}

// If the nodes with the quorum are dead, a write still fails promptly, and with a known outcome.
func TestClient_QuorumIsDead(t *testing.T) {
	powerOff := func(l *lab.Lab) {
		for _, n := range l.Nodes()[4:] {
			n.PowerOff(100)
		}
	}
	forKeysWithoutQuorum(t, powerOff, func(t *testing.T, bucket *client.Bucket, key string) {
		began := time.Now()
		_, err := bucket.Put(t.Context(), key, nil, strictWrite)
		if !errors.Is(err, henge.ErrQuorum) || request.OutcomeOf(err) != request.None || time.Since(began) > time.Second {
			t.Errorf("after %v of virtual time: %v", time.Since(began), err)
		}
	})
}

//go:build long

package client_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
)

// Every kind of call succeeds within two seconds while one node has a fault, and is fast again after five. Each kind has
// a client of its own, which cannot learn of the fault from the others.
func TestFaultyNode_EveryKindOfCall(t *testing.T) {
	must.SkipUnlessLong(t)
	for _, fault := range []string{"dead", "silent", "cut off", "overloaded"} {
		t.Run(fault, func(t *testing.T) {
			lab.Test(t, lab.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *lab.Lab) { testFaultyNode(t, l, fault) })
		})
	}
}

func testFaultyNode(t *testing.T, l *lab.Lab, fault string) {
	time.Sleep(5 * time.Second) // until the format level has risen
	first := l.Node("n1").Process()
	createFeedBucket(t, first, "orders")
	must.Do(t, first.EnsureIndex(t.Context(), "orders", "status", "status"))
	must.Get(first.Bucket("orders").Put(t.Context(), "stored", []byte(`{"status":"open"}`), henge.WriteOptions{}))(t)
	faultStart := time.Now().Add(time.Second)

	host := l.Net.Host("app")
	network := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return host.Dial(ctx, address) }}
	defer network.CloseIdleConnections()
	transport := roundTripFunc(func(r *http.Request) (*http.Response, error) {
		if fault != "overloaded" || r.URL.Hostname() != "n2" || time.Now().Before(faultStart) {
			return network.RoundTrip(r)
		}
		w := httptest.NewRecorder()
		problem.Write(w, problem.Of(henge.ErrOverload))
		response := w.Result()
		response.Request = r
		return response, nil
	})

	var callers sync.WaitGroup
	for kind, call := range kindsOfCall {
		c := must.Get(client.New(client.Options{URLs: []string{l.Node("n2").URL()}, HTTP: &http.Client{Transport: transport}}))(t)
		defer func() { must.Do(t, c.Close()) }()

		for i := range 50 {
			callers.Go(func() {
				time.Sleep(time.Duration(i) * 190 * time.Millisecond)
				ctx, cancel := context.WithTimeout(t.Context(), longTimeout)
				defer cancel()

				began := time.Now()
				limit := 2 * time.Second
				if began.Sub(faultStart) > 5*time.Second {
					limit = 50 * time.Millisecond
				}
				if err := call(ctx, c.Bucket("orders"), fmt.Sprint(kind, i)); err != nil || time.Since(began) > limit {
					t.Errorf("a %s began %v into the fault, took %v and returned %v", kind, began.Sub(faultStart), time.Since(began), err)
				}
			})
		}
	}

	time.Sleep(time.Until(faultStart))
	switch fault {
	case "dead":
		l.Node("n2").Kill()
	case "silent":
		l.Node("n2").PowerOff(100)
	case "cut off":
		l.Net.Split([]string{"n2"}, []string{"n1", "n3"})
	}
	callers.Wait()
}

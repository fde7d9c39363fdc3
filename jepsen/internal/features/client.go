package features

import (
	"context"
	"net"
	"net/http"
	"sync"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/jepsen/internal/draw"
)

// connectGoClient creates the client that all HTTP sessions share.
func (w *Workload) connectGoClient() (err error) {
	w.transport = &http.Transport{
		DialContext:         func(ctx context.Context, _, address string) (net.Conn, error) { return w.cluster.Dial(ctx, address) },
		MaxIdleConnsPerHost: w.Keys,
	}

	var mu sync.Mutex // guards r
	r := draw.NewRand(w.Seed, "Go client")
	options := client.Options{HTTP: &http.Client{Transport: w.transport}, Rand: func() uint64 {
		mu.Lock()
		defer mu.Unlock()
		return r.Uint64()
	}}
	for _, n := range w.cluster.Nodes() {
		options.URLs = append(options.URLs, n.URL())
	}

	w.goClient, err = client.New(options)
	return err
}

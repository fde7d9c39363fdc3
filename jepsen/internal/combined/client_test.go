package combined

import (
	"context"
	"net"
	"net/http"
	"sync"

	"github.com/hengedb/henge/api/client"
)

// goClientName stands for the node of a request that the Go client has sent, because it chooses the nodes itself.
const goClientName = "client"

// connectGoClient creates the client that all HTTP sessions share, and returns a function that closes it.
func (s *simulation) connectGoClient() (closeClient func(), err error) {
	transport := &http.Transport{
		DialContext:         func(ctx context.Context, _, address string) (net.Conn, error) { return s.clients.Dial(ctx, address) },
		MaxIdleConnsPerHost: s.keys,
	}

	var mu sync.Mutex // guards r
	r := newRand(s.seed, "Go client")
	options := client.Options{HTTP: &http.Client{Transport: transport}, Rand: func() uint64 {
		mu.Lock()
		defer mu.Unlock()
		return r.Uint64()
	}}
	for _, n := range s.lab.Nodes() {
		options.URLs = append(options.URLs, n.URL())
	}

	s.goClient, err = client.New(options)
	return func() {
		if err := s.goClient.Close(); err != nil {
			s.addAnomaly("recovers", nil, "close the Go client: %v", err)
		}
		transport.CloseIdleConnections()
	}, err
}

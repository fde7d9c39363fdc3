package api

import (
	"context"
	"net"

	"github.com/hengedb/henge/api/internal/inbound"
	"github.com/hengedb/henge/replication/request"
)

// Sampler is an optional interface of an Admin that finds the busiest keys and clients. Without it, /v1/cluster/top
// responds with 404.
type Sampler interface {
	// Top samples the cluster's requests for a few seconds.
	Top(ctx context.Context) (request.Top, error)
	// IsSampling reports whether this node is taking part in such a sample. It is called for every request.
	IsSampling() bool
	// SampleClient counts requests towards the sample.
	SampleClient(caller, address string, requests int)
}

func (c *call) handleTop(s Sampler) int { return c.writeResult(s.Top(c.r.Context)) }

// sampleClient attributes a number of requests to the sender of r, if a sample is being taken.
func (s *Server) sampleClient(r *inbound.Request, requests int) {
	sampler, ok := s.admin.(Sampler)
	if !ok || !sampler.IsSampling() {
		return
	}

	host, _, err := net.SplitHostPort(r.RemoteAddr)
	if err != nil { // a Unix socket has no port
		host = r.RemoteAddr
	}
	sampler.SampleClient(s.authorizer.Identify(r.Header.Values("Authorization")).Name(), host, requests)
}

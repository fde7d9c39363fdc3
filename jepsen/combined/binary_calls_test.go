package combined

import (
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/jepsen/internal/features"
)

// The Go client falls back to HTTP without an error, so a run counts its binary calls, and fails if they are missing.

const (
	// withCustomHTTP makes all Go clients set Options.HTTP. Otherwise only those do that need the proxy or plain HTTP.
	withCustomHTTP = "custom HTTP client"

	callMultiplexed = "a binary call was multiplexed"

	// minGetsForBinaryCall is far more than the first two requests to each node, which precede the upgrade of a connection.
	minGetsForBinaryCall = 5 * maxNodes
)

func binaryCallBy(clientName string) string { return "a binary call was sent: " + clientName }

// newDefaultClient implements features.Config.NewDefaultClient.
func (s *simulation) newDefaultClient(name string, options client.Options) (*client.Client, error) {
	return s.cluster.NewClient(options, func(call wire.Frame) {
		s.lab.Sometimes.Saw(binaryCallBy(name))
		s.lab.Sometimes.SawIf(!call.Flag, callMultiplexed)
	})
}

// checkBinaryCalls reports each client with the default transport that has been in use, but has sent no binary call.
func (s *simulation) checkBinaryCalls() {
	if s.Enabled[withCustomHTTP] {
		return
	}

	counts := s.lab.Sometimes.Counts()
	require := func(clientName string) {
		if counts[binaryCallBy(clientName)] == 0 {
			s.AddAnomaly("progress", nil, "the client %q has the default transport, but sent no binary call", clientName)
		}
	}
	if s.Enabled[withCallers] {
		require(withCallers)
	}
	if counts[features.GotDirectly] >= minGetsForBinaryCall {
		require(features.DirectClient)
	}
}

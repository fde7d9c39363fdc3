package output

import (
	"errors"
	"fmt"
	"testing"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/replication/request"
)

func TestExplainQuorum_Messages(t *testing.T) {
	withResult := func(result request.Result, names ...string) (replicas []request.ReplicaResult) {
		for _, name := range names {
			replicas = append(replicas, request.ReplicaResult{Name: name, Role: request.Primary, Result: result, Detail: "why"})
		}
		return replicas
	}
	const none, unknown = request.None, request.Unknown
	cases := map[string]struct {
		verb string
		lost request.QuorumError
		want string
		code exit.Code
	}{
		"put with two of three down": {
			"put", request.QuorumError{Outcome: none, Need: 2, Replicas: withResult(request.ResultDown, "n3", "n2")},
			"Not stored: 2 replicas must confirm, but n2 and n3 are down. Start one, or use --w one.", exit.Quorum,
		},
		"get with two unreachable": {
			"get", request.QuorumError{Outcome: none, Need: 2, Got: 1, Replicas: append(withResult(request.ResultOK, "n1"), withResult(request.ResultUnreachable, "n2", "n3")...)},
			"Not read: 2 replicas must respond, but only 1 did; n2 and n3 are down. Start one, or use --r one.", exit.Quorum,
		},
		"delete does not suggest --w": {
			"delete", request.QuorumError{Outcome: none, Need: 2, Replicas: withResult(request.ResultDown, "n2", "n3")},
			"Not deleted: 2 replicas must confirm, but n2 and n3 are down. Start one.", exit.Quorum,
		},
		"W=3 with one down": {
			"put", request.QuorumError{Outcome: none, Need: 3, Replicas: withResult(request.ResultDown, "n3")},
			"Not stored: 3 replicas must confirm, but n3 is down. Start it, or use --w one.", exit.Quorum,
		},
		"W=5 with three down": {
			"put", request.QuorumError{Outcome: none, Need: 5, Replicas: withResult(request.ResultDown, "n3", "n4", "n5")},
			"Not stored: 5 replicas must confirm, but n3, n4 and n5 are down. Start them, or use --w one.", exit.Quorum,
		},
		"W=1 with all down": {
			"put", request.QuorumError{Outcome: none, Need: 1, Replicas: withResult(request.ResultDown, "n1", "n2", "n3")},
			"Not stored: 1 replica must confirm, but n1, n2 and n3 are down. Start one.", exit.Quorum,
		},
		"replicas time out": {
			"put", request.QuorumError{Outcome: unknown, Need: 2, Got: 1, Replicas: withResult(request.ResultTimeout, "n2", "n3")},
			"May or may not have been stored: 2 replicas must confirm, but only 1 did; n2 and n3 timed out. Retry, or use --w one.", exit.Unknown,
		},
		"a replica rejects": {
			"put", request.QuorumError{Outcome: none, Need: 2, Replicas: append(withResult(request.ResultRefused, "n2"), withResult(request.ResultDown, "n3")...)},
			"Not stored: 2 replicas must confirm, but n3 is down; n2 rejected it: why. Start it, or use --w one.", exit.Quorum,
		},
		"error without details": {
			"get", request.QuorumError{Outcome: none}, "Not read: too few replicas are reachable. Retry.", exit.Quorum,
		},
	}
	for name, c := range cases {
		t.Run(name, func(t *testing.T) {
			err := ExplainQuorum(c.verb, &c.lost, fmt.Errorf("through the client: %w", &c.lost))
			if err.Error() != c.want {
				t.Errorf("got  %s\nwant %s", err, c.want)
			}
			if !errors.Is(err, request.ErrQuorum) || exit.Of(err) != c.code {
				t.Errorf("exit code %d, want %d", exit.Of(err), c.code)
			}
		})
	}
}

func TestExplainQuorum_LinearizableBucket(t *testing.T) {
	quorum := &request.QuorumError{Outcome: request.None, Need: 2, Replicas: []request.ReplicaResult{{Name: "n2", Result: request.ResultDown}}}

	// The command receives the error as a problem document.
	document := problem.Of(errors.Join(quorum, request.ErrLinearizable))
	document.Detail = "any wording"
	err := ExplainQuorum("put", quorum, problem.As(document))

	const want = "Not stored: 2 replicas must confirm, but n2 is down. The bucket is linearizable, so it needs a majority. Start it."
	if err.Error() != want {
		t.Errorf("got %q, want %q", err, want)
	}
}

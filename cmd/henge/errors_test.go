package main

import (
	"errors"
	"testing"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/replication/request"
)

func TestExplainNoMajority_Message(t *testing.T) {
	failure := func(answered int, outcome request.Outcome) error {
		cause := problem.As(problem.Of(&request.UndecidedError{Voters: 3, Answered: answered, Needed: 2, Outcome: outcome}))
		return wrapError("bucket create", "late", &client.Error{Op: "create bucket", Outcome: outcome, Tries: []client.Try{{Err: cause}}})
	}
	const prefix = "bucket create late: 2 of 3 voters must agree, but only 1 responded"
	const next = ". Start the nodes that are down (see henge status) and retry."
	for want, err := range map[string]error{
		prefix + next: failure(1, request.None),
		prefix + "; the change may or may not take effect" + next: failure(1, request.Unknown),
	} {
		if got := explainNoMajority(err); got.Error() != want || exit.Of(got) != exit.Of(err) {
			t.Errorf("got  %v (%d)\nwant %s (%d)", got, exit.Of(got), want, exit.Of(err))
		}
	}
	for _, err := range []error{failure(2, request.None), errors.New("another")} {
		if got := explainNoMajority(err); got.Error() != err.Error() {
			t.Errorf("%v was rewritten to %v", err, got)
		}
	}
}

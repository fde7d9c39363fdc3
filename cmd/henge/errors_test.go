package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring/secret"
)

// A certificate for other names is not blamed on the secret, and the suggested flag gives the node one for this name.
func TestExplainConnError_WrongName(t *testing.T) {
	clusterSecret := secret.New()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(startNode(t).run(exit.OK, "ca", "--secret-file", writeSecretFile(t, clusterSecret)).out))

	// The name is only verified, and never resolved.
	connect := func(tlsNames ...string) error {
		node := must.Get(henge.OpenInMemory(t.Context(), henge.Options{HTTP: "127.0.0.1:0", Secret: []byte(clusterSecret), TLSNames: tlsNames}))(t)
		defer func() { must.Do(t, node.Close()) }()

		dialer := tls.Dialer{Config: &tls.Config{RootCAs: roots, ServerName: "carts-nodes"}}
		conn, err := dialer.DialContext(t.Context(), "tcp", node.Addrs().HTTP)
		if err != nil {
			return explainConnError(exit.With(exit.Unavailable, err))
		}
		return conn.Close()
	}

	err := connect()
	if text := fmt.Sprint(err); exit.Of(err) != exit.Usage || !strings.Contains(text, "add carts-nodes to the nodes' --tls-name") || strings.Contains(text, "secret") {
		t.Errorf("got exit code %d and %v", exit.Of(err), err)
	}
	must.Do(t, connect("carts-nodes"))
}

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

package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/cmd/henge/internal/output"
	"github.com/hengedb/henge/replication/request"
)

// usageErrorf returns an error with the exit code for an invalid command line.
func usageErrorf(format string, args ...any) error {
	return exit.With(exit.Usage, fmt.Errorf(format, args...))
}

func wrapError(verb, key string, err error) error { return fmt.Errorf("%s %s: %w", verb, key, err) }

// wrapKeyError is wrapError for a put, get or delete. It rewrites quorum failures to name the missing replicas and a
// remedy.
func wrapKeyError(verb, key string, err error) error {
	if quorum, ok := errors.AsType[*request.QuorumError](err); ok {
		return output.ExplainQuorum(verb, quorum, err)
	}
	return wrapError(verb, key, err)
}

// asReadError assigns the exit code for a request that writes nothing, and whose outcome therefore cannot be unknown.
func asReadError(err error) error {
	if err == nil {
		return nil
	}
	return exit.With(exit.OfRead(err), err)
}

// explainConnError adds a remedy to TLS, authentication and connection errors. If no node responded, the message lists
// each URL once with its cause.
func explainConnError(err error) error {
	if invalid, ok := errors.AsType[x509.CertificateInvalidError](err); ok && invalid.Reason == x509.Expired && time.Now().After(invalid.Cert.NotAfter) {
		return fmt.Errorf("%w; replace the files of --tls-cert and --tls-key on the nodes, which reload them within 10 seconds", err)
	}
	if mismatch, ok := errors.AsType[x509.HostnameError](err); ok && exit.Of(err) == exit.Unavailable {
		return exit.With(exit.Usage, fmt.Errorf("%w; use an address that the certificate covers, or add %s to the nodes' --tls-name "+
			"(TLSNames in Go) or to their --tls-cert", err, mismatch.Host))
	}
	if _, unknown := errors.AsType[*tls.CertificateVerificationError](err); unknown && exit.Of(err) == exit.Unavailable {
		return exit.With(exit.Usage, fmt.Errorf("%w; specify the cluster secret with --secret-file, or the CA to trust with --ca; "+
			"if you did, the node probably has a different secret, or a --tls-cert whose CA must be given with --ca", err))
	}

	call, ok := errors.AsType[*client.Error](err)
	if !ok || exit.Of(err) != exit.Unavailable {
		return err
	}

	// Retries repeat the same failure, which is listed only once.
	var failures []string
	for _, try := range call.Tries {
		reason := "timed out"
		if cause, ok := errors.AsType[*net.OpError](try.Err); ok {
			reason = cause.Err.Error()
		} else if !errors.Is(try.Err, context.DeadlineExceeded) {
			return err // a node responded, and its error is more specific
		}
		failure := fmt.Sprintf("%s (%s)", try.URL, reason)
		if !slices.Contains(failures, failure) {
			failures = append(failures, failure)
		}
	}
	if failures == nil {
		return err
	}

	text := fmt.Sprintf("%s: no node is reachable at %s; set --url or HENGE_URL to one or more running nodes", call.Op, strings.Join(failures, ", "))
	if !slices.ContainsFunc(call.Tries, func(try client.Try) bool { return try.URL != defaultURL && try.URL != defaultSecureURL }) {
		text += `. To start a local cluster, run "henge dev"`
	}
	return exit.With(exit.Unavailable, errors.New(text))
}

// explainNoMajority adds a remedy to the error of a cluster state change that failed because no Paxos majority
// responded. It returns other errors unchanged.
func explainNoMajority(err error) error {
	undecided, ok := errors.AsType[*request.UndecidedError](err)
	if !ok || undecided.Answered >= undecided.Needed {
		return err
	}
	command, _, _ := strings.Cut(err.Error(), ": ") // every command prefixes errors with its name
	text := fmt.Sprintf("%s: %d of %d voters must agree, but only %d responded", command, undecided.Needed, undecided.Voters, undecided.Answered)
	if request.OutcomeOf(err) == request.Unknown {
		text += "; the change may or may not take effect"
	}
	return output.WithMessage(text+". Start the nodes that are down (see henge status) and retry.", err)
}

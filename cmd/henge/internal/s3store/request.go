package s3store

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"net/http/httptrace"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/hengedb/henge/cmd/henge/internal/backup"
	"github.com/hengedb/henge/storage/clock"
)

const (
	// requestTimeout bounds one attempt. It allows for a part of smallPartBytes at 70 kB/s.
	requestTimeout = 2 * time.Minute
	// retryTimeout is how long a request is retried after its first failure. It outlasts the restart of a server.
	retryTimeout   = 30 * time.Second
	initialBackoff = 100 * time.Millisecond
	maxBackoff     = 4 * time.Second
	// cleanupTimeout bounds the requests that are still sent after a failure or an interrupt.
	cleanupTimeout = 5 * time.Second
	// maxResponseBytes bounds a response. The largest is the manifest, with under 1 KiB for each data file.
	maxResponseBytes = 256 << 20
)

var errPrecondition = errors.New("precondition failed")

// retry calls send with the key of the named object until it succeeds or fails permanently. A server that has never
// accepted a connection gets one attempt, because the endpoint is probably wrong.
func (s *Store) retry(ctx context.Context, verb, name string, send func(ctx context.Context, key string) error) error {
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { s.hasConnected.Store(true) }})

	var firstFailure time.Time
	for backoff := initialBackoff; ; backoff = min(2*backoff, maxBackoff) {
		attempt, cancel := context.WithTimeout(ctx, requestTimeout)
		err := send(attempt, s.prefix+name)
		cancel()
		if err == nil {
			return nil
		}

		err = classify(err)
		firstFailure = cmp.Or(firstFailure, time.Now())
		canRetry := errors.Is(err, backup.ErrUnavailable) && s.hasConnected.Load() && time.Since(firstFailure) < retryTimeout
		if !canRetry || clock.Sleep(ctx, clock.System{}, rand.N(backoff)) != nil {
			return fmt.Errorf("%s %s/%s: %w", verb, s, name, cmp.Or(context.Cause(ctx), err))
		}
	}
}

// classify maps an error of the client to those of backup.Store.
func classify(err error) error {
	// The cause is not wrapped, because the command would take it for an error in a node's certificate.
	if invalid, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return fmt.Errorf("%w: cannot verify the S3 server's certificate (%s); if it has a private CA, set AWS_CA_BUNDLE to the CA's PEM file", backup.ErrRejected, invalid.Err.Error())
	}

	resp := minio.ToErrorResponse(err)
	switch resp.Code {
	case "NoSuchKey":
		return fs.ErrNotExist
	case "NoSuchBucket":
		return fmt.Errorf("%w: the S3 bucket does not exist; create it, or check the endpoint", backup.ErrRejected)
	case "InvalidObjectState":
		return fmt.Errorf("%w: the object is archived; retrieve it before you verify or restore it, for example with aws s3api restore-object", backup.ErrRejected)
	case "ExpiredToken":
		return fmt.Errorf("%w: the credentials have expired (ExpiredToken); renew them", backup.ErrRejected)
	case "RequestTimeout", "BadDigest", "IncompleteBody", "InternalError", "SlowDown", "ConditionalRequestConflict", "OperationAborted":
		return fmt.Errorf("%w: %s", backup.ErrUnavailable, resp.Code) // transient, although the status may be 200, 400 or 409
	}

	detail := fmt.Sprintf("status %d, %.300q", resp.StatusCode, resp.Code+": "+resp.Message)
	switch status := resp.StatusCode; {
	case status == 0:
		return fmt.Errorf("%w: %w", backup.ErrUnavailable, err)
	case status == http.StatusPreconditionFailed:
		return errPrecondition
	case status == http.StatusNotImplemented:
		return fmt.Errorf("%w: %w, %s", backup.ErrRejected, errors.ErrUnsupported, detail)
	case resp.Code == "AccessDenied":
		return fmt.Errorf("%w with %s; check the credentials and their permissions, and whether the bucket's policy requires --s3-sse", backup.ErrRejected, detail)
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return fmt.Errorf("%w with %s; check the credentials and their permissions", backup.ErrRejected, detail)
	case status == http.StatusRequestTimeout, status == http.StatusTooManyRequests, status >= http.StatusInternalServerError:
		return fmt.Errorf("%w: %s", backup.ErrUnavailable, detail)
	}
	return fmt.Errorf("%w with %s", backup.ErrRejected, detail)
}

func cleanupContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
}

type responseHeaderKey struct{}

// withResponseHeader returns a context whose requests store their response's header in to. The client omits some fields.
func withResponseHeader(ctx context.Context, to *http.Header) context.Context {
	return context.WithValue(ctx, responseHeaderKey{}, to)
}

// boundedTransport limits responses to maxResponseBytes, and serves withResponseHeader.
type boundedTransport struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t boundedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(r)
	if err != nil {
		return nil, err
	}

	if to, ok := r.Context().Value(responseHeaderKey{}).(*http.Header); ok {
		*to = resp.Header
	}
	resp.Body = http.MaxBytesReader(nil, resp.Body, maxResponseBytes)
	return resp, nil
}

package s3store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/hengedb/henge/cmd/henge/internal/backup"
	"github.com/hengedb/henge/storage/clock"
)

const (
	// requestTimeout bounds one attempt. It allows for a part of minPartBytes at 70 kB/s.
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
// responded gets one attempt, because the endpoint is probably wrong.
func (s *Store) retry(ctx context.Context, verb, name string, send func(ctx context.Context, key string) error) error {
	var firstFailure time.Time
	for backoff := initialBackoff; ; backoff = min(2*backoff, maxBackoff) {
		attempt, cancel := context.WithTimeout(ctx, requestTimeout)
		err := send(attempt, s.prefix+name)
		cancel()
		if err == nil || minio.ToErrorResponse(err).StatusCode != 0 {
			s.hasResponded.Store(true)
		}
		if err == nil {
			return nil
		}

		err = classify(err)
		firstFailure = cmp.Or(firstFailure, time.Now())
		canRetry := errors.Is(err, backup.ErrUnavailable) && s.hasResponded.Load() && time.Since(firstFailure) < retryTimeout
		if !canRetry || clock.Sleep(ctx, clock.System{}, rand.N(backoff)) != nil {
			return fmt.Errorf("%s %s/%s: %w", verb, s, name, cmp.Or(context.Cause(ctx), err))
		}
	}
}

// classify maps an error of the client to those of backup.Store.
func classify(err error) error {
	resp := minio.ToErrorResponse(err)
	switch resp.Code {
	case "NoSuchKey":
		return fs.ErrNotExist
	case "NoSuchBucket":
		return fmt.Errorf("%w: the S3 bucket does not exist; create it, or check the endpoint", backup.ErrRejected)
	case "RequestTimeout", "BadDigest", "IncompleteBody", "InternalError", "SlowDown", "ConditionalRequestConflict", "OperationAborted":
		return fmt.Errorf("%w: %s", backup.ErrUnavailable, resp.Code) // transient, although the status may be 200, 400 or 409
	}

	detail := fmt.Sprintf("status %d, %.300q", resp.StatusCode, resp.Code+": "+resp.Message)
	switch status := resp.StatusCode; {
	case status == 0:
		return fmt.Errorf("%w: %w", backup.ErrUnavailable, err)
	case status == http.StatusPreconditionFailed:
		return errPrecondition
	case status == http.StatusUnauthorized, status == http.StatusForbidden:
		return fmt.Errorf("%w with %s; check the credentials and their permissions", backup.ErrRejected, detail)
	case status == http.StatusRequestTimeout, status == http.StatusTooManyRequests,
		status >= http.StatusInternalServerError && status != http.StatusNotImplemented:
		return fmt.Errorf("%w: %s", backup.ErrUnavailable, detail)
	}
	return fmt.Errorf("%w with %s", backup.ErrRejected, detail)
}

func cleanupContext(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
}

// boundedTransport limits responses to maxResponseBytes.
type boundedTransport struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (t boundedTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	resp, err := t.next.RoundTrip(r)
	if err == nil {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxResponseBytes)
	}
	return resp, err
}

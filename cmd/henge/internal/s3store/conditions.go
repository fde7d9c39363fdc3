package s3store

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"github.com/hengedb/henge/cmd/henge/internal/backup"
)

// ifMatch returns the condition that an object has etag or, if that is empty, does not exist.
func (s *Store) ifMatch(etag string) http.Header {
	if etag == "" {
		return http.Header{"If-None-Match": {"*"}}
	}
	if !s.needsUnquotedETags.Load() {
		etag = `"` + etag + `"`
	}
	return http.Header{"If-Match": {etag}}
}

// putOptions returns the options of every request that creates an object. condition may be nil.
func (s *Store) putOptions(condition http.Header) minio.PutObjectOptions {
	return minio.PutObjectOptions{
		ServerSideEncryption: extraHeaders{s.encryption, condition},
		DisableContentSha256: true, // see checksum
	}
}

// extraHeaders adds headers to a request before it is signed. The client's hook for encryption is the only way to do
// that, and its own SetMatchETag always adds quotes.
type extraHeaders []http.Header

// Type implements encrypt.ServerSide.
func (extraHeaders) Type() encrypt.Type { return encrypt.S3 }

// Marshal implements encrypt.ServerSide.
func (e extraHeaders) Marshal(to http.Header) {
	for _, header := range e {
		maps.Copy(to, header)
	}
}

// checkConditionalWrites rewrites the lease with a condition that holds and with two that do not. A server that does not
// know conditions may ignore them, and some versions of Ceph match only an ETag without quotes.
func (l *lease) checkConditionalWrites(ctx context.Context) error {
	l.store.needsUnquotedETags.Store(false)
	err := l.writeIfUnchanged(ctx)
	if errors.Is(err, errPrecondition) {
		l.store.needsUnquotedETags.Store(true)
		err = l.writeIfUnchanged(ctx)
	}
	if err != nil {
		return conditionError("If-Match", err)
	}

	if _, err := l.write(ctx, l.store.ifMatch("")); !errors.Is(err, errPrecondition) {
		return conditionError("If-None-Match", err)
	}
	if _, err := l.write(ctx, l.store.ifMatch(strings.Repeat("0", 32))); !errors.Is(err, errPrecondition) {
		return conditionError("If-Match", err)
	}
	return nil
}

func (l *lease) writeIfUnchanged(ctx context.Context) error {
	etag, err := l.write(ctx, nil)
	if err == nil {
		_, err = l.write(ctx, l.store.ifMatch(etag))
	}
	return err
}

// conditionError explains the unexpected result of a write with the given header.
func conditionError(header string, result error) error {
	var fault string
	switch {
	case result == nil:
		fault = "ignores"
	case errors.Is(result, errPrecondition):
		fault = "rejects valid"
	case errors.Is(result, errors.ErrUnsupported):
		fault = "does not implement"
	default:
		return fmt.Errorf("test conditional writes (PUT with %s): %w", header, result)
	}
	return fmt.Errorf("%w: the S3 server %s conditional writes (PUT with %s), without which concurrent backups could lose restore points; "+
		"upgrade it, or back up to a directory and copy that", backup.ErrRejected, fault, header)
}

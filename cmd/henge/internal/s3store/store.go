// Package s3store keeps a backup directory in S3-compatible object storage, under the same names as on a file system.
// Only the command imports it, so that programs that embed Henge link no S3 client.
//
// A data file appears when its upload completes, and becomes part of a restore point when a conditional write replaces
// the manifest. Locks are leases under PREFIX/backup.locks/. No state is kept on the local machine.
package s3store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"github.com/hengedb/henge/cmd/henge/internal/backup"
)

// Store implements backup.Store.
type Store struct {
	client *minio.Core
	bucket string
	prefix string // empty, or ends with a slash

	leaseDuration time.Duration
	encryption    http.Header // of every request that creates an object
	warn          func(string)

	hasConnected       atomic.Bool
	needsUnquotedETags atomic.Bool // in the If-Match of a PUT; set by checkConditionalWrites
	versioningWarning  sync.Once
}

// String implements backup.Store.
func (s *Store) String() string { return Scheme + strings.TrimSuffix(s.bucket+"/"+s.prefix, "/") }

// Flags implements backup.Store.
func (s *Store) Flags() []string {
	flags := []string{"--s3-endpoint", s.client.EndpointURL().String()}
	if mode := s.encryption.Get(encrypt.SseGenericHeader); mode != "" {
		flags = append(flags, "--s3-sse", mode)
	}
	if key := s.encryption.Get(encrypt.SseKmsKeyID); key != "" {
		flags = append(flags, "--s3-sse-kms-key-id", key)
	}
	return flags
}

// ReadManifest implements backup.Store.
func (s *Store) ReadManifest(ctx context.Context) ([]byte, string, error) {
	var data bytes.Buffer
	etag, err := s.get(ctx, backup.ManifestName, minio.GetObjectOptions{}, &data)
	return data.Bytes(), etag, err
}

// ReplaceManifest implements backup.Store.
func (s *Store) ReplaceManifest(ctx context.Context, oldTag string, data []byte) (string, error) {
	if len(data) > maxResponseBytes {
		return "", fmt.Errorf("the manifest exceeds %d MiB; use a shorter --keep or another prefix", maxResponseBytes>>20)
	}
	etag, err := s.put(ctx, backup.ManifestName, data, s.ifMatch(oldTag))
	if !errors.Is(err, errPrecondition) {
		return etag, err
	}

	// If the response to our first attempt was lost, the retry has conflicted with our own write.
	current, etag, err := s.ReadManifest(ctx)
	if err == nil && !bytes.Equal(current, data) {
		err = backup.ErrLocked
	}
	return etag, err
}

// Stat implements backup.Store.
func (s *Store) Stat(ctx context.Context, name string) (size int64, etag string, err error) {
	var header http.Header
	err = s.retry(withResponseHeader(ctx, &header), "stat", name, func(ctx context.Context, key string) error {
		info, err := s.client.StatObject(ctx, s.bucket, key, minio.StatObjectOptions{})
		size, etag = info.Size, info.ETag
		return err
	})

	// Only a read shows whether an archived object is available, because it may have been retrieved, and some servers
	// read from their archive transparently.
	isArchived := isArchiveClass(header.Get("X-Amz-Storage-Class")) || header.Get("X-Amz-Archive-Status") != ""
	if err == nil && isArchived {
		var firstByte minio.GetObjectOptions
		firstByte.Set("Range", "bytes=0-0")
		_, err = s.get(ctx, name, firstByte, new(bytes.Buffer))
	}
	return size, etag, err
}

func isArchiveClass(class string) bool {
	return class == "GLACIER" || strings.HasSuffix(class, "ARCHIVE")
}

// List implements backup.Store.
func (s *Store) List(ctx context.Context) (map[string]string, error) {
	etags := map[string]string{}
	err := s.list(ctx, "", func(name string, object minio.ObjectInfo) {
		switch {
		case strings.Count(name, "/") != 1:
		case isArchiveClass(object.StorageClass), object.StorageClass == "INTELLIGENT_TIERING": // a listing omits the tier
			etags[name] = ""
		default:
			etags[name] = strings.Trim(object.ETag, `"`)
		}
	})
	return etags, err
}

// list visits each object under dir once. The client fetches the pages, and a retry resumes after the last key.
func (s *Store) list(ctx context.Context, dir string, visit func(name string, object minio.ObjectInfo)) error {
	var last string
	return s.retry(ctx, "list", dir, func(ctx context.Context, prefix string) error {
		for object := range s.client.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: prefix, Recursive: true, StartAfter: last}) {
			if object.Err != nil {
				return object.Err
			}
			last = object.Key
			visit(strings.TrimPrefix(object.Key, s.prefix), object)
		}
		return ctx.Err() // a canceled iterator ends without an error
	})
}

// Remove implements backup.Store.
func (s *Store) Remove(ctx context.Context, name string) error {
	var header http.Header
	err := s.retry(withResponseHeader(ctx, &header), "delete", name, func(ctx context.Context, key string) error {
		return s.client.RemoveObject(ctx, s.bucket, key, minio.RemoveObjectOptions{})
	})

	if header.Get("X-Amz-Delete-Marker") == "true" && !strings.HasPrefix(name, leaseDir) {
		s.versioningWarning.Do(func() {
			s.warn(fmt.Sprintf("the S3 bucket %s has versioning, so deleted files keep their space unless a lifecycle rule expires noncurrent versions", s.bucket))
		})
	}
	return err
}

func (s *Store) put(ctx context.Context, name string, data []byte, condition http.Header) (etag string, err error) {
	err = s.retry(ctx, "write", name, func(ctx context.Context, key string) error {
		info, err := s.client.PutObject(ctx, s.bucket, key, bytes.NewReader(data), int64(len(data)), checksum(data), "", s.putOptions(condition))
		etag = info.ETag
		return err
	})
	return etag, err
}

func (s *Store) get(ctx context.Context, name string, o minio.GetObjectOptions, into *bytes.Buffer) (etag string, err error) {
	err = s.retry(ctx, "read", name, func(ctx context.Context, key string) error {
		body, info, _, err := s.client.GetObject(ctx, s.bucket, key, o)
		if err != nil {
			return err
		}

		etag = info.ETag
		into.Reset()
		_, err = io.Copy(into, body)
		return errors.Join(err, body.Close())
	})
	return etag, err
}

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
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/hengedb/henge/cmd/henge/internal/backup"
)

// Store implements backup.Store.
type Store struct {
	client *minio.Core
	bucket string
	prefix string // empty, or ends with a slash

	leaseDuration time.Duration
	hasResponded  atomic.Bool
}

// String implements backup.Store.
func (s *Store) String() string { return Scheme + strings.TrimSuffix(s.bucket+"/"+s.prefix, "/") }

// Flags implements backup.Store.
func (s *Store) Flags() []string { return []string{"--s3-endpoint", s.client.EndpointURL().String()} }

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
	etag, err := s.put(ctx, backup.ManifestName, data, ifMatch(oldTag))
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

// ifMatch returns the condition that an object has etag or, if that is empty, does not exist.
func ifMatch(etag string) (o minio.PutObjectOptions) {
	if etag == "" {
		o.SetMatchETagExcept("*")
	} else {
		o.SetMatchETag(etag)
	}
	return o
}

// Stat implements backup.Store.
func (s *Store) Stat(ctx context.Context, name string) (size int64, etag string, err error) {
	err = s.retry(ctx, "stat", name, func(ctx context.Context, key string) error {
		info, err := s.client.StatObject(ctx, s.bucket, key, minio.StatObjectOptions{})
		size, etag = info.Size, info.ETag
		return err
	})
	return size, etag, err
}

// List implements backup.Store.
func (s *Store) List(ctx context.Context, match func(string) bool) (names []string, err error) {
	err = s.list(ctx, "", func(name string, _ time.Time) {
		if strings.Count(name, "/") == 1 && match(name) {
			names = append(names, name)
		}
	})
	return names, err
}

// list visits each object under dir once. The client fetches the pages, and a retry resumes after the last key.
func (s *Store) list(ctx context.Context, dir string, visit func(name string, modified time.Time)) error {
	var last string
	return s.retry(ctx, "list", dir, func(ctx context.Context, prefix string) error {
		for object := range s.client.ListObjectsIter(ctx, s.bucket, minio.ListObjectsOptions{Prefix: prefix, Recursive: true, StartAfter: last}) {
			if object.Err != nil {
				return object.Err
			}
			last = object.Key
			visit(strings.TrimPrefix(object.Key, s.prefix), object.LastModified)
		}
		return ctx.Err() // a canceled iterator ends without an error
	})
}

// Remove implements backup.Store.
func (s *Store) Remove(ctx context.Context, name string) error {
	return s.retry(ctx, "delete", name, func(ctx context.Context, key string) error {
		return s.client.RemoveObject(ctx, s.bucket, key, minio.RemoveObjectOptions{})
	})
}

func (s *Store) put(ctx context.Context, name string, data []byte, o minio.PutObjectOptions) (etag string, err error) {
	o.DisableContentSha256 = true // see checksum
	err = s.retry(ctx, "write", name, func(ctx context.Context, key string) error {
		info, err := s.client.PutObject(ctx, s.bucket, key, bytes.NewReader(data), int64(len(data)), checksum(data), "", o)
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

package s3store

import (
	"bytes"
	"cmp"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"io"
	"slices"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"github.com/hengedb/henge/cmd/henge/internal/backup"
)

// S3 allows 10,000 parts of at least 5 MiB, and some servers require all parts but the last to have the same size. Small
// parts save memory, and suffice for 78 GiB. Large ones suffice for 625 GiB.
const (
	maxParts       = 10_000
	smallPartBytes = 8 << 20
	largePartBytes = 64 << 20
)

// rangeBytes is the size of a ranged read. One request for a whole file would time out during a throttled restore.
const rangeBytes = 8 << 20

// partBytesFor returns a part size that leaves room for a file of twice the expected size, if there is one.
func partBytesFor(expectedBytes int64) int {
	if 2*expectedBytes > maxParts*smallPartBytes {
		return largePartBytes
	}
	return smallPartBytes
}

// checksum returns the Content-MD5 of data, by which the server rejects a corrupted upload. The header is signed, so the
// body needs no second hash for the signature.
func checksum(data []byte) string {
	sum := md5.Sum(data)
	return base64.StdEncoding.EncodeToString(sum[:])
}

// Create implements backup.Store.
func (s *Store) Create(ctx context.Context, name string, expectedBytes int64, fill func(io.Writer) error) error {
	u := &upload{store: s, ctx: ctx, name: name, partBytes: partBytesFor(expectedBytes)}
	err := fill(u)
	if err == nil {
		err = u.finish()
	}
	if err != nil && u.id != "" {
		u.abort()
	}
	return err
}

// upload writes one object. It fills one part while the previous one is in flight.
type upload struct {
	store *Store
	ctx   context.Context // of Create
	name  string
	id    string // of the multipart upload; empty while the object fits into one part

	partBytes int
	filling   []byte
	started   int   // number of parts
	size      int64 // of those parts

	sender  errgroup.Group // owns the fields below until Wait returns
	sending []byte
	parts   []minio.CompletePart
}

// Write implements io.Writer.
func (u *upload) Write(p []byte) (written int, err error) {
	for written < len(p) {
		if len(u.filling) == u.partBytes {
			if err := u.sendPart(); err != nil {
				return written, err
			}
		}
		n := min(len(p)-written, u.partBytes-len(u.filling))
		u.filling = append(u.filling, p[written:written+n]...)
		written += n
	}
	return written, nil
}

// sendPart waits for the previous part, and starts the upload of the next.
func (u *upload) sendPart() error {
	if u.started == maxParts {
		if u.partBytes < largePartBytes {
			return backup.ErrLargerThanExpected
		}
		return errors.New("the file exceeds 625 GiB, the limit for S3; back up this bucket to a directory")
	}

	s := u.store
	err := u.sender.Wait()
	if u.id == "" {
		err = s.retry(u.ctx, "write", u.name, func(ctx context.Context, key string) (err error) {
			u.id, err = s.client.NewMultipartUpload(ctx, s.bucket, key, s.putOptions(nil))
			return err
		})
	}
	if err != nil {
		return err
	}

	u.started++
	u.size += int64(len(u.filling))
	u.filling, u.sending = slices.Grow(u.sending[:0], u.partBytes), u.filling
	u.sender.Go(func() error { return s.retry(u.ctx, "write", u.name, u.putPart) })
	return nil
}

func (u *upload) putPart(ctx context.Context, key string) error {
	number := len(u.parts) + 1
	o := minio.PutObjectPartOptions{Md5Base64: checksum(u.sending), DisableContentSha256: true}
	part, err := u.store.client.PutObjectPart(ctx, u.store.bucket, key, u.id, number, bytes.NewReader(u.sending), int64(len(u.sending)), o)
	if err != nil {
		// The transport may still be reading the body of a failed request, so that buffer must not be refilled.
		u.sending = bytes.Clone(u.sending)
		return err
	}
	u.parts = append(u.parts, minio.CompletePart{PartNumber: number, ETag: part.ETag})
	return nil
}

func (u *upload) finish() error {
	s := u.store
	if u.id == "" {
		_, err := s.put(u.ctx, u.name, u.filling, nil)
		return err
	}
	if err := cmp.Or(u.sendPart(), u.sender.Wait()); err != nil {
		return err
	}

	return s.retry(u.ctx, "write", u.name, func(ctx context.Context, key string) error {
		_, err := s.client.CompleteMultipartUpload(ctx, s.bucket, key, u.id, u.parts, minio.PutObjectOptions{})
		if minio.ToErrorResponse(err).Code == "NoSuchUpload" {
			// An attempt whose response was lost may have completed it. No other backup uses this name.
			if size, _, statErr := s.Stat(ctx, u.name); statErr == nil && size == u.size {
				return nil
			}
		}
		return err
	})
}

// abort discards the parts. If it fails, they remain as after a kill, until the bucket's lifecycle rule removes them.
func (u *upload) abort() {
	_ = u.sender.Wait() // Create already has an error
	ctx, cancel := cleanupContext(u.ctx)
	defer cancel()
	_ = u.store.client.AbortMultipartUpload(ctx, u.store.bucket, u.store.prefix+u.name, u.id)
}

// Open implements backup.Store.
func (s *Store) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	size, etag, err := s.Stat(ctx, name)
	return io.NopCloser(&download{store: s, ctx: ctx, name: name, etag: etag, size: size}), err
}

// download reads one version of an object, range by range.
type download struct {
	store        *Store
	ctx          context.Context // of Open
	name, etag   string
	offset, size int64
	buffer       bytes.Buffer
}

// Read implements io.Reader.
func (d *download) Read(p []byte) (int, error) {
	if d.buffer.Len() == 0 && d.offset < d.size {
		var o minio.GetObjectOptions
		err := errors.Join(o.SetMatchETag(d.etag), o.SetRange(d.offset, min(d.offset+rangeBytes, d.size)-1))
		if err == nil {
			_, err = d.store.get(d.ctx, d.name, o, &d.buffer)
		}
		if err != nil {
			d.buffer.Reset()
			return 0, err
		}
		d.offset += int64(d.buffer.Len())
	}
	return d.buffer.Read(p)
}

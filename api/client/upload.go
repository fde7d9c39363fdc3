package client

import (
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/hengedb/henge/api/wire"
)

// This file sends a large body once, however slow the link.

const (
	// minUploadRate is the slowest upload that nodes accept, in bytes per second. We assume it until we have measured one.
	minUploadRate = 180 << 10
	// uploadMargin allows for other uploads to share the link.
	uploadMargin = 3
)

// isLarge reports whether the time to send the body matters.
func (o *operation) isLarge() bool { return len(o.body.bytes) > maxFramedBody }

// uploadTime returns how long the call's body may take to reach a node and pass its queue. It leaves a quarter of the
// call's time for a failover.
func (cl *call) uploadTime() time.Duration {
	if cl.op.class() != classUpload || cl.window == nil {
		return 0
	}

	rate := int64(minUploadRate)
	if measured := cl.c.uploadRate.Load(); measured > 0 {
		rate = max(measured/uploadMargin, 1)
	}
	needed := time.Duration(int64(len(cl.op.body.bytes)) * int64(time.Second) / rate)
	needed = max(needed, uploadMargin*time.Duration(cl.window.latency.Load()))
	return min(baseLifetime+needed, time.Until(cl.deadline)*3/4)
}

// recordUpload updates the upload rate. It falls at once and rises slowly, because too high a rate wastes an upload,
// whereas too low a rate only delays a failover.
func (c *Client) recordUpload(bytes int, elapsed time.Duration) {
	rate := int64(bytes) * int64(time.Second) / int64(max(elapsed, time.Millisecond))
	if previous := c.uploadRate.Load(); previous > 0 {
		rate = min(rate, previous+previous/4)
	}
	c.uploadRate.Store(rate)
}

// fetchTime sends an empty batch in place of an attempt that n would reject only to report the cluster time. The write
// itself cannot be sent without its body, because a node that ignores deadlines would store an empty value.
func (c *Client) fetchTime(ctx context.Context, o *operation, n *node, params attemptParams) (*reply, error) {
	empty := &operation{name: o.name, bucket: o.bucket, method: http.MethodPost, header: http.Header{"Content-Type": {wire.NDJSON}}}
	empty.path, empty.rawPath = wire.BatchPath(o.bucket)
	return c.attempt(ctx, empty, n, params, &attemptProgress{c: c}, nil)
}

// Values of attemptProgress.upload.
const (
	uploadIncomplete int32 = iota
	uploadComplete         // the transport has the last byte
	uploadAborted          // it will never get the last byte
)

var errUploadAborted = errors.New("upload aborted: the node has stopped reading it")

// abortUpload ends an attempt whose large body has not been sent completely, and reports whether it has. No node
// executes a partial request, so the call need not wait for the attempt's deadline, which may be far off.
func (cl *call) abortUpload(t *attemptState) bool {
	if !cl.op.isLarge() {
		return false
	}
	t.progress.upload.CompareAndSwap(uploadIncomplete, uploadAborted)
	if t.progress.upload.Load() == uploadComplete {
		return false
	}
	cl.history.recordAbort(t.id)
	return true
}

// trackUpload makes reads of a request's body count as progress.
func (w *attemptProgress) trackUpload(r *http.Request, body *requestBody) {
	open := func() io.ReadCloser { return io.NopCloser(&uploadReader{bodyReader{b: body}, w}) }
	r.Body = open()
	r.GetBody = func() (io.ReadCloser, error) { return open(), nil }
}

type uploadReader struct {
	bodyReader
	progress *attemptProgress
}

// Read implements io.Reader.
func (r *uploadReader) Read(p []byte) (int, error) {
	state := &r.progress.upload
	if r.offset+len(p) >= len(r.b.bytes) {
		state.CompareAndSwap(uploadIncomplete, uploadComplete)
	}
	if state.Load() == uploadAborted {
		return 0, errUploadAborted
	}

	r.progress.recordTransfer()
	return r.bodyReader.Read(p)
}

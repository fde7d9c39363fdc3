package quick

import (
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

// maxBufferedBody is the largest response body that is buffered so that it can be sent in one write with the header.
const maxBufferedBody = 16 << 10

// responseWriter is the http.ResponseWriter for one request.
type responseWriter struct {
	conn       *conn
	header     responseHeader
	body       []byte // buffered until the header is sent
	status     int    // 0 until WriteHeader is called
	length     int64  // the declared Content-Length, or -1
	written    int64  // body bytes written by the handler
	headOnly   bool   // the method is HEAD, so the body is discarded
	headerSent bool
	closeAfter bool  // close the connection after this response
	err        error // the error, if any, from writing to the connection
}

// writerPool saves the allocation of a response's header and body buffer.
var writerPool = sync.Pool{New: func() any { return new(responseWriter) }}

// newResponseWriter returns a writer that the caller must release once the handler has returned.
func (c *conn) newResponseWriter() *responseWriter {
	w := writerPool.Get().(*responseWriter) //nolint:errcheck // the pool contains only this type
	w.conn = c
	return w
}

func (w *responseWriter) release() {
	clear(w.header.asMap)
	*w = responseWriter{header: responseHeader{w.header.fields[:0], w.header.asMap}, body: w.body[:0]}
	writerPool.Put(w)
}

// Header implements http.ResponseWriter.
func (w *responseWriter) Header() http.Header { return w.header.toMap() }

// SetHeader implements HeaderSetter.
func (w *responseWriter) SetHeader(name, value string) { w.header.set(name, value) }

// WriteHeader implements http.ResponseWriter. Informational (1xx) statuses are dropped.
func (w *responseWriter) WriteHeader(status int) {
	if w.status != 0 || status < http.StatusOK {
		return
	}
	w.status = status

	w.length = -1
	if declared, ok := w.header.get("Content-Length"); ok {
		if length, err := strconv.ParseInt(declared, 10, 64); err == nil {
			w.length = length
		}
	}
}

// hasBody reports whether the status allows a response body.
func (w *responseWriter) hasBody() bool {
	return w.status != http.StatusNoContent && w.status != http.StatusNotModified
}

// Write implements http.ResponseWriter.
func (w *responseWriter) Write(p []byte) (int, error) {
	w.WriteHeader(http.StatusOK)
	if !w.hasBody() {
		return 0, http.ErrBodyNotAllowed
	}

	w.written += int64(len(p))
	switch {
	case w.length >= 0 && w.written > w.length:
		return 0, http.ErrContentLength
	case !w.headerSent && len(w.body)+len(p) <= maxBufferedBody:
		w.body = append(w.body, p...)
		return len(p), nil
	}

	// The body is too large to buffer, so send it as it is written.
	if err := w.FlushError(); err != nil || w.headOnly {
		return len(p), err
	}
	n, err := w.conn.Write(p)
	w.err = err
	return n, err
}

// FlushError sends the buffered output. The fast path has no chunked encoding, so a response without a
// Content-Length is delimited by closing the connection.
func (w *responseWriter) FlushError() error {
	w.WriteHeader(http.StatusOK)
	if w.headerSent {
		return w.err
	}

	if !w.header.has("Content-Length") && w.hasBody() {
		w.header.set("Connection", "close")
	}
	w.sendHeader()
	return w.err
}

// finish completes the response after the handler has returned. If the body does not match the declared Content-Length,
// the connection is closed, because the client could not find the start of the next response.
func (w *responseWriter) finish() error {
	w.WriteHeader(http.StatusOK)
	short := w.length >= 0 && w.written != w.length && w.hasBody() && !w.headOnly
	defer func() { w.closeAfter = w.closeAfter || short }()
	if w.headerSent {
		return w.err
	}

	// Nothing has been sent yet, so the whole body is in the buffer.
	isLengthKnown := !w.headOnly || len(w.body) > 0
	if w.hasBody() && isLengthKnown && !w.header.has("Content-Length") {
		w.header.set("Content-Length", strconv.Itoa(len(w.body)))
	}
	w.sendHeader()
	return w.err
}

// sendHeader sends the response header and the buffered body.
func (w *responseWriter) sendHeader() {
	w.headerSent = true
	if len(w.body) > 0 && !w.header.has("Content-Type") {
		w.header.set("Content-Type", http.DetectContentType(w.body))
	}

	out := w.appendResponse(w.conn.out)
	_, w.err = w.conn.Write(out)
	w.conn.out = out[:0]
}

// appendResponse appends the status line, the header and the buffered body.
func (w *responseWriter) appendResponse(dst []byte) []byte {
	if w.conn.fastPath.shuttingDown.Load() {
		w.header.set("Connection", "close")
	}
	if value, _ := w.header.get("Connection"); value == "close" {
		w.closeAfter = true
	}
	if !w.header.has("Date") {
		w.header.set("Date", currentDate())
	}

	dst = strconv.AppendInt(append(dst, "HTTP/1.1 "...), int64(w.status), 10)
	dst = append(append(dst, ' '), http.StatusText(w.status)...)
	dst = w.header.appendTo(append(dst, "\r\n"...), w.omitsHeader)
	dst = append(dst, "\r\n"...)
	if w.headOnly {
		return dst
	}
	return append(dst, w.body...)
}

// omitsHeader reports whether a header field is left out of the response.
func (w *responseWriter) omitsHeader(name string) bool {
	return name == "Content-Length" && w.status == http.StatusNoContent
}

// SetReadDeadline does nothing, because the whole request has already been read.
func (w *responseWriter) SetReadDeadline(time.Time) error { return nil }

// SetWriteDeadline sets the connection's write deadline.
func (w *responseWriter) SetWriteDeadline(t time.Time) error {
	w.conn.writeDeadline = time.Time{} // makes the next response restore the default deadline
	return w.conn.SetWriteDeadline(t)
}

// EnableFullDuplex does nothing, because the whole request has already been read.
func (w *responseWriter) EnableFullDuplex() error { return nil }

var _ http.ResponseWriter = (*responseWriter)(nil)

// cachedDate is a formatted Date header, which is valid for one second.
type cachedDate struct {
	second int64
	field  string
}

var lastDate atomic.Pointer[cachedDate]

// currentDate returns the value of the Date header, formatting it at most once per second.
func currentDate() string {
	now := time.Now()
	if d := lastDate.Load(); d != nil && d.second == now.Unix() {
		return d.field
	}
	d := &cachedDate{now.Unix(), now.UTC().Format(http.TimeFormat)}
	lastDate.Store(d)
	return d.field
}

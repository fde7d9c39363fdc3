package quick

import (
	"bytes"
	"errors"
	"net/http"
	"net/textproto"
	"strconv"
	"sync/atomic"
	"time"
)

// mostHeld is the most of an answer that is held back, to be sent in one piece with its head.
const mostHeld = 16 << 10

// answer is the http.ResponseWriter of one request.
type answer struct {
	conn    *conn
	turn    *turn   // nil: no other answer waits
	frames  *frames // nil: the answer goes as HTTP
	id      uint32  // of the request in its frame
	header  http.Header
	body    []byte // held back
	status  int    // 0: the handler has not said it
	length  int64  // of the body, as the handler has named it; -1: it has not
	written int64  // of the body
	mute    bool   // a request for the head alone is answered
	sent    bool   // the head is on its way
	last    bool   // the connection ends with this answer
	err     error  // of the connection
}

// Header returns the fields to be sent.
func (a *answer) Header() http.Header { return a.header }

// WriteHeader sets the status. Of informational ones the client hears nothing.
func (a *answer) WriteHeader(status int) {
	if a.status != 0 || status < http.StatusOK {
		return
	}
	a.status, a.length = status, -1
	if named := a.header["Content-Length"]; len(named) > 0 {
		if length, err := strconv.ParseInt(named[0], 10, 64); err == nil {
			a.length = length
		}
	}
}

// hasBody reports whether an answer with the status may have one.
func (a *answer) hasBody() bool {
	return a.status != http.StatusNoContent && a.status != http.StatusNotModified
}

// Write adds to the body.
func (a *answer) Write(p []byte) (int, error) {
	a.WriteHeader(http.StatusOK)
	if !a.hasBody() {
		return 0, http.ErrBodyNotAllowed
	}
	a.written += int64(len(p))
	switch {
	case a.length >= 0 && a.written > a.length:
		return 0, http.ErrContentLength
	case !a.sent && len(a.body)+len(p) <= mostHeld:
		a.body = append(a.body, p...)
		return len(p), nil
	}
	if err := a.FlushError(); err != nil || a.mute {
		return len(p), err
	}
	if a.frames != nil {
		return len(p), a.sendPieces(p)
	}
	n, err := a.conn.Write(p)
	a.err = err
	return n, err
}

// sendPieces sends a part of a large body in frames. Other answers go between them.
func (a *answer) sendPieces(p []byte) error {
	for len(p) > 0 && a.err == nil {
		piece := p[:min(len(p), mostBuffer/2)]
		a.err = a.frames.send(a.id, true, func(out []byte) []byte { return append(out, piece...) })
		p = p[len(piece):]
	}
	return a.err
}

// FlushError sends the bytes written so far. If the handler names no length, the answer ends with the connection.
func (a *answer) FlushError() error {
	a.WriteHeader(http.StatusOK)
	if a.sent {
		return a.err
	}
	if a.header["Content-Length"] == nil && a.hasBody() && a.frames == nil {
		a.header.Set("Connection", "close")
	}
	if a.send(true); a.err == nil && a.frames == nil {
		a.err = a.conn.flush()
	}
	return a.err
}

// finish sends the rest of the answer, once the handler has returned. If the body is not as long as the
// handler has named it, the connection ends: the client could not tell where the next answer begins.
func (a *answer) finish() error {
	a.WriteHeader(http.StatusOK)
	short := a.length >= 0 && a.written != a.length && a.hasBody() && !a.mute
	defer func() { a.last = a.last || short }()
	switch {
	case a.frames != nil && short && a.err == nil:
		return errShort
	case a.frames != nil && a.sent && a.err == nil:
		return a.frames.send(a.id, false, func(out []byte) []byte { return out })
	case a.sent:
		return a.err
	}
	if a.header["Content-Length"] == nil && a.hasBody() && (!a.mute || len(a.body) > 0) {
		a.header["Content-Length"] = []string{strconv.Itoa(len(a.body))}
	}
	if a.send(false); a.err == nil && a.frames == nil && (len(a.conn.out) >= mostHeld || !a.turn.followed()) {
		a.err = a.conn.flush()
	}
	return a.err
}

// errShort ends a connection whose client waits for the rest of a body.
var errShort = errors.New("the body is not as long as the handler has named it")

// send sends the head, and the body that was held back; as HTTP, it leaves them to flush. If more is true, the
// rest of the body follows.
func (a *answer) send(more bool) {
	a.sent = true
	if a.header["Content-Type"] == nil && len(a.body) > 0 {
		a.header.Set("Content-Type", http.DetectContentType(a.body))
	}
	if a.frames != nil {
		a.err = a.frames.send(a.id, more, a.append)
		return
	}
	if a.turn.await(); a.conn.ended {
		a.err = errEnded
		return
	}
	a.conn.out = a.append(a.conn.out)
}

// append appends the head, and the body that was held back.
func (a *answer) append(to []byte) []byte {
	if a.conn.lane.over.Load() && a.turn.last() {
		a.header.Set("Connection", "close")
	}
	if a.last = a.header.Get("Connection") == "close"; a.last && a.frames != nil {
		a.last, a.frames.leaving = false, true // the others at work are answered too
	}
	if a.status == http.StatusNoContent {
		delete(a.header, "Content-Length")
	}
	if a.header["Date"] == nil && a.frames == nil {
		a.header["Date"] = today()
	}
	out := bytes.NewBuffer(to)
	out.WriteString("HTTP/1.1 ")
	out.WriteString(strconv.Itoa(a.status))
	out.WriteByte(' ')
	out.WriteString(http.StatusText(a.status))
	out.WriteString("\r\n")
	if a.frames != nil {
		writeFields(out, a.header)
	} else {
		_ = a.header.Write(out) // a buffer takes all
	}
	out.WriteString("\r\n")
	if !a.mute {
		out.Write(a.body)
	}
	return out.Bytes()
}

// writeFields writes the header of an answer in a frame. Programs alone read it, so the fields are not sorted.
func writeFields(out *bytes.Buffer, header http.Header) {
	for name, values := range header {
		switch name {
		case "Cache-Control", "Content-Security-Policy", "Date", "X-Content-Type-Options": // for browsers, caches and people
			continue
		}
		if len(values) != 1 || !plainName(name) || !printable(values[0]) {
			_ = http.Header{name: values}.Write(out) // it replaces line breaks, and drops bad names; a buffer takes all
			continue
		}
		out.WriteString(name)
		out.WriteString(": ")
		out.WriteString(textproto.TrimString(values[0]))
		out.WriteString("\r\n")
	}
}

// SetReadDeadline does nothing: the whole request has been read.
func (a *answer) SetReadDeadline(time.Time) error { return nil }

// SetWriteDeadline bounds the time that the client has to take the answer.
func (a *answer) SetWriteDeadline(t time.Time) error {
	a.turn.await()
	if a.frames != nil {
		a.frames.mu.Lock()
		defer a.frames.mu.Unlock()
	}
	a.conn.writeUntil = time.Time{} // the next answer has the usual time
	return a.conn.SetWriteDeadline(t)
}

// EnableFullDuplex does nothing, as above.
func (a *answer) EnableFullDuplex() error { return nil }

var _ http.ResponseWriter = (*answer)(nil)

// day is a value of the Date field, for one second.
type day struct {
	second int64
	field  []string
}

var lastDay atomic.Pointer[day]

// today is the Date field of an answer that is sent now.
func today() []string {
	now := time.Now()
	if d := lastDay.Load(); d != nil && d.second == now.Unix() {
		return d.field
	}
	d := &day{now.Unix(), []string{now.UTC().Format(http.TimeFormat)}}
	lastDay.Store(d)
	return d.field
}

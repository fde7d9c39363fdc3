package wire

import (
	"net/http"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// Op is the operation of a [Call].
type Op int8

// The operations on a key.
const (
	OpGet Op = iota + 1
	OpPut
	OpDelete
	OpMerge
	OpRenew
)

// Call is an operation on a key in binary form, which is the request in a [Frame]. It has the same meaning as the
// equivalent HTTP request, and a node responds with a [Reply]. Both are encoded as:
//
//	0               4
//	| size of fields | fields | data
//
// The size is big-endian. The fields have a fixed order. An integer is a signed varint, and a string or list follows its
// length. A change to the fields needs a new token in [Upgrade].
type Call struct {
	Op          Op
	Bucket, Key string
	Read        request.ReadOptions  // of a get
	Write       request.WriteOptions // of any other operation; of its Attempt, only the deadline is sent
	Value       []byte               // of a put, or the edits of a merge

	HasDeadline    bool          // Write.Attempt.Deadline applies even if it is 0; see AttemptDeadline
	DefaultTimeout time.Duration // see the header of that name; 0 if there is none
	IsBulk         bool          // see PriorityBulk
	Host           string        // the name by which the client addresses the node
	Cluster        string        // see ClusterID; empty until the client knows it
	Authorization  string        // the value of that header, or empty
}

// Method returns the method of the equivalent HTTP request.
func (m *Call) Method() string {
	switch {
	case m.Op == OpGet && m.Read.NoValue:
		return http.MethodHead
	case m.Op == OpGet:
		return http.MethodGet
	case m.Op == OpPut:
		return http.MethodPut
	case m.Op == OpDelete:
		return http.MethodDelete
	}
	return http.MethodPatch
}

// Trace returns the traceparent of the call, or "".
func (m *Call) Trace() string {
	if m.Op == OpGet {
		return m.Read.Trace
	}
	return m.Write.Trace
}

// Append appends the encoded call to dst. It returns dst unchanged and false if the call must be sent over HTTP, because a
// node could not decode it. The options of a write must have passed request.CheckWrite.
func (m *Call) Append(dst []byte) (_ []byte, ok bool) {
	c := newEncoder(dst)
	m.codeFields(&c)
	out := c.endFields()
	if len(out)-len(dst) > MaxHead || !isTimeInRange(m.Write.Backdate) {
		return dst, false
	}
	return append(out, m.Value...), true
}

// Decode replaces m with the call in message. Only m.Value aliases message. Decode checks the form of the fields, but not
// their limits, which are the same for all transports.
func (m *Call) Decode(message []byte) error {
	c, data := newDecoder(message, MaxHead-fieldsSizeBytes)
	*m = Call{Value: data}
	m.codeFields(&c)
	c.check(OpGet <= m.Op && m.Op <= OpRenew)
	c.check(len(data) == 0 || m.Op == OpPut || m.Op == OpMerge)
	return c.err()
}

func (m *Call) codeFields(c *codec) {
	codeInt(c, &m.Op)
	codeString(c, &m.Bucket)
	codeString(c, &m.Key)
	codeString(c, &m.Host)
	codeString(c, &m.Cluster)
	codeString(c, &m.Authorization)
	codeInt(c, &m.DefaultTimeout)
	codeBool(c, &m.IsBulk)

	if m.Op == OpGet {
		codeReadOptions(c, &m.Read)
		return
	}
	codeWriteOptions(c, &m.Write)
	codeBool(c, &m.HasDeadline)
	if m.HasDeadline {
		codeInt(c, &m.Write.Attempt.Deadline)
	}
}

func codeReadOptions(c *codec, o *request.ReadOptions) {
	codeInt(c, &o.R)
	codeSwitch(c, &o.Strict, request.Off)
	codeInt(c, &o.Timeout)
	codeBool(c, &o.NoValue)
	codeString(c, &o.Trace)
	codeBool(c, &o.Conflicts)
	codeBool(c, &o.ForUpdate)
	codeAge(c, &o.UpdateAge)
}

func codeWriteOptions(c *codec, o *request.WriteOptions) {
	codeInt(c, &o.W)
	codeSwitch(c, &o.Strict, request.Off)
	codeSwitch(c, &o.Unsynced, request.On)
	codeInt(c, &o.Timeout)

	codeString(c, &o.Context)
	codeString(c, &o.IfMatch)
	codeString(c, &o.IfNoneMatch)
	if codeFlag(c, o.IfExpires != nil) {
		if c.isDecoding {
			o.IfExpires = new(time.Time)
		}
		codeTime(c, o.IfExpires, time.Millisecond)
	}
	codeBool(c, &o.OneWinner)
	codeTime(c, &o.Backdate, time.Nanosecond)

	codeString(c, &o.ContentType)
	codeMeta(c, &o.Meta)
	codeInt(c, &o.TTL)
	codeTime(c, &o.ExpiresAt, time.Millisecond)

	codeString(c, &o.OpID)
	codeAge(c, &o.RetryAge)
	codeBool(c, &o.Return)
	codeString(c, &o.Trace)
}

// codeSwitch visits a switch. It encodes an unknown value as otherwise, which is what the client's query string says for it.
func codeSwitch(c *codec, field *request.Switch, otherwise request.Switch) {
	if !codeFlag(c, *field != request.Unset) {
		return
	}

	isOn := codeFlag(c, *field == request.On || *field != request.Off && otherwise == request.On)
	if c.isDecoding {
		*field = request.SwitchOf(isOn)
	}
}

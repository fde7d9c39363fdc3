package wire

import (
	"math"
	"time"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/replication/request"
)

// Reply is the binary response to a [Call]. Its data is that of the siblings, one after another.
type Reply struct {
	Status int // of the equivalent HTTP response, except that every success is 200
	// Problem is the problem document of a failure. It stays JSON, so that all transports report errors alike.
	Problem    string
	RetryAfter time.Duration

	// Value is the result of a get, without Answers.Replicas. A get that has failed can have a context and answers.
	Value request.Value
	// Receipt is the result of a write if HasReceipt is set, without Results and WasAbsent. Its Value, if any, is sent in
	// place of the field above.
	Receipt    request.Receipt
	HasReceipt bool

	Cluster string // the node's cluster ID, unless it has none or the call named another
	Time    int64  // the cluster time in Unix milliseconds, if the call had a deadline; otherwise 0
	Closes  bool   // the node closes the connection once no call is in flight
}

// minSiblingBytes is the size of the fields of an empty sibling.
const minSiblingBytes = 7

// SetProblem makes r a failure.
func (r *Reply) SetProblem(p problem.Problem) {
	body, retryAfter := problem.Encode(p)
	r.Status = p.Status
	r.Problem = string(body)
	r.RetryAfter = retryAfter
}

// value returns the one value that the reply carries.
func (r *Reply) value() *request.Value {
	if r.Receipt.Value != nil {
		return r.Receipt.Value
	}
	return &r.Value
}

// AppendHead appends the encoded reply to dst, up to its data, which the caller must send next. A large value is thus not
// copied.
func (r *Reply) AppendHead(dst []byte) (head, data []byte) {
	c := newEncoder(dst)
	r.codeFields(&c, nil)

	siblings := r.value().Siblings
	if len(siblings) == 1 {
		return c.endFields(), siblings[0].Data
	}
	for i := range siblings {
		data = append(data, siblings[i].Data...)
	}
	return c.endFields(), data
}

// Decode replaces r with the reply in message, whose size the caller must limit. The siblings' data aliases message.
func (r *Reply) Decode(message []byte) error {
	c, data := newDecoder(message, math.MaxInt)
	*r = Reply{}
	data = r.codeFields(&c, data)
	c.check(len(data) == 0)
	return c.err()
}

// codeFields visits the fields. When it decodes, it divides data among the siblings, and returns what is left.
func (r *Reply) codeFields(c *codec, data []byte) []byte {
	codeInt(c, &r.Status)
	codeString(c, &r.Problem)
	codeInt(c, &r.RetryAfter)
	codeString(c, &r.Cluster)
	codeInt(c, &r.Time)
	codeBool(c, &r.Closes)

	codeBool(c, &r.HasReceipt)
	if r.HasReceipt {
		codeReceipt(c, &r.Receipt)
	}

	v := r.value()
	codeString(c, &v.Context)
	codeString(c, &v.ETag)
	codeInt(c, &v.Answers.Need)
	codeInt(c, &v.Answers.Got)
	codeInt(c, &v.Answers.Primary)

	count := codeLength(c, len(v.Siblings), minSiblingBytes)
	if c.isDecoding && count > 0 {
		v.Siblings = make([]request.Sibling, count)
	}
	for i := range v.Siblings {
		data = codeSibling(c, &v.Siblings[i], data)
	}
	return data
}

func codeReceipt(c *codec, r *request.Receipt) {
	codeInt(c, &r.Replicas)
	codeInt(c, &r.Need)
	codeInt(c, &r.Acks)
	codeInt(c, &r.Primary)
	codeInt(c, &r.Durable)
	codeInt(c, &r.Hinted)
	codeString(c, &r.Context)
	codeString(c, &r.ETag)
	codeBool(c, &r.Created)
	codeInt(c, &r.Siblings)
	codeString(c, &r.OpID)

	if codeFlag(c, r.Value != nil) && c.isDecoding {
		r.Value = new(request.Value)
	}
}

func codeSibling(c *codec, s *request.Sibling, data []byte) (rest []byte) {
	codeString(c, &s.ID)
	codeString(c, &s.ContentType)
	codeMeta(c, &s.Meta)
	codeTime(c, &s.Modified, time.Nanosecond)
	codeTime(c, &s.Expires, time.Millisecond)
	codeInt(c, &s.Size)

	// A sibling whose data was not requested has only its size.
	length := len(s.Data)
	codeInt(c, &length)
	if !c.isDecoding {
		return nil
	}
	if s.Size < 0 || length != 0 && length != s.Size || length > len(data) {
		c.check(false)
		return nil
	}
	if length == s.Size {
		s.Data = data[:length:length]
	}
	return data[length:]
}

package wire

import (
	"bytes"
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

// BatchItem is one line of a batch request. Exactly one of Get, Put, Merge and Delete is set, and contains the key. If
// the key is not valid UTF-8, that field is the empty string and the key is in KeyBase64.
type BatchItem struct {
	Get       *string `json:"get,omitempty"`
	Put       *string `json:"put,omitempty"`
	Merge     *string `json:"merge,omitempty"`
	Delete    *string `json:"delete,omitempty"`
	KeyBase64 []byte  `json:"key_base64,omitempty"`

	Value       *string           `json:"value,omitempty"`
	Base64      []byte            `json:"base64,omitempty"`
	Update      json.RawMessage   `json:"update,omitempty"` // the edits of a Merge item
	ContentType string            `json:"content_type,omitempty"`
	Meta        map[string]string `json:"meta,omitempty"`
	TTL         string            `json:"ttl,omitempty"`
	Expires     time.Time         `json:"expires_at,omitzero"`
	Context     string            `json:"context,omitempty"`
	IfMatch     string            `json:"if_match,omitempty"`
	IfNoneMatch string            `json:"if_none_match,omitempty"`
	IfExpires   string            `json:"if_expires_at,omitempty"`
	OneWinner   bool              `json:"one_winner,omitempty"`
	Backdate    time.Time         `json:"backdate,omitzero"`
	Operation   string            `json:"operation,omitempty"` // idempotency key
}

// BatchResult is one line of a batch response: either the result of item N, or the final line, which sets Complete.
type BatchResult struct {
	N      *int `json:"n,omitempty"`
	Status int  `json:"status,omitempty"` // the HTTP status of an equivalent single request
	*Sibling
	Siblings  []Sibling        `json:"siblings,omitempty"` // set if a get returns more than one value
	Context   string           `json:"context,omitempty"`
	ETag      string           `json:"etag,omitempty"`
	Acks      string           `json:"acks,omitempty"`
	Need      int              `json:"need,omitempty"`
	Count     int              `json:"sibling_count,omitempty"` // the number of siblings after a write
	Created   bool             `json:"created,omitempty"`
	Answers   string           `json:"answers,omitempty"`
	Operation string           `json:"operation,omitempty"`
	Problem   *problem.Problem `json:"problem,omitempty"`

	Complete *bool `json:"complete,omitempty"`
	Failed   *int  `json:"failed,omitempty"`
}

// ItemOf converts a batch item to its JSON form.
func ItemOf(i *request.Item) (BatchItem, error) {
	key := KeyOf(i.Key())
	name := key.Text
	if name == nil {
		name = new(string)
	}
	opts := i.Write
	item := BatchItem{
		KeyBase64: key.Base64, ContentType: opts.ContentType, Meta: opts.Meta, Expires: opts.ExpiresAt,
		Context: string(opts.Context), IfMatch: opts.IfMatch, IfNoneMatch: opts.IfNoneMatch, Operation: opts.OpID,
		IfExpires: request.FormatIfExpires(opts.IfExpires), OneWinner: opts.OneWinner, Backdate: opts.Backdate,
	}
	if opts.TTL != 0 {
		item.TTL = request.FormatTTL(opts.TTL)
	}
	var err error
	switch {
	case i.Get != "":
		item.Get = name
	case i.Delete != "":
		item.Delete = name
	case i.Merge != "":
		item.Merge = name
		item.Update, err = request.EncodeEdits(i.Edits...)
	default:
		item.Put = name
		if IsText(i.Value) {
			item.Value = new(string(i.Value))
		} else {
			item.Base64 = i.Value
		}
	}
	return item, err
}

// Request is the inverse of ItemOf.
func (b *BatchItem) Request() (i request.Item, err error) {
	opts := &i.Write
	*opts = request.WriteOptions{
		ContentType: b.ContentType, Meta: b.Meta, ExpiresAt: b.Expires, Context: request.Context(b.Context),
		IfMatch: b.IfMatch, IfNoneMatch: b.IfNoneMatch, OpID: b.Operation, OneWinner: b.OneWinner, Backdate: b.Backdate,
	}
	if b.IfExpires != "" {
		if opts.IfExpires, err = request.ParseIfExpires(b.IfExpires); err != nil {
			return i, err
		}
	}
	if b.TTL != "" {
		if opts.TTL, err = request.ParseTTL(b.TTL); err != nil {
			return i, err
		}
	}
	i.Value = b.Base64
	if b.Value != nil {
		i.Value = []byte(*b.Value)
	}
	ops := 0
	for _, field := range []struct{ from, to *string }{{b.Get, &i.Get}, {b.Put, &i.Put}, {b.Merge, &i.Merge}, {b.Delete, &i.Delete}} {
		if field.from == nil {
			continue
		}
		ops++
		*field.to = *field.from
		if b.KeyBase64 != nil {
			*field.to = string(b.KeyBase64)
		}
	}
	if b.Update != nil {
		i.Edits = []request.Edit{request.Encoded(b.Update)}
	}
	if ops != 1 {
		return i, fmt.Errorf("%w: want exactly one of get, put, merge and delete", request.ErrBadValue)
	}
	if b.Put != nil && b.Update == nil && (b.Value == nil) == (b.Base64 == nil) {
		return i, fmt.Errorf(`%w: a put needs exactly one of value and base64; use "" for an empty value, or delete the key`, request.ErrBadValue)
	}
	return i, errors.Join(i.Check(), request.CheckWrite(*opts), CheckIfNoneMatch(opts.IfNoneMatch), request.CheckExpiry(*opts))
}

// boundedMeta rejects metadata that no escaping can explain, before a map with a million names is built from it.
type boundedMeta map[string]string

// UnmarshalJSON implements json.Unmarshaler.
func (m *boundedMeta) UnmarshalJSON(raw []byte) error {
	if len(raw) > 16*request.MaxMeta {
		return fmt.Errorf("the metadata has %d bytes of JSON; want at most %d bytes of names and values", len(raw), request.MaxMeta)
	}

	// The decoder does not add the name of the field to the error of an Unmarshaler.
	err := json.Unmarshal(raw, (*map[string]string)(m))
	if kind, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		kind.Field = "meta"
	}
	return humanize.JSONError(err)
}

// boundedItem is a BatchItem as ParseBatch decodes it.
type boundedItem struct {
	BatchItem
	Meta boundedMeta `json:"meta"`
}

// itemOptions accept what encoding/json does, except for unknown fields. They do without its errors, for which it scans
// each value twice.
var itemOptions = jsonv2.JoinOptions(json.DefaultOptionsV1(), json.ReportErrorsWithLegacySemantics(false), jsonv2.RejectUnknownMembers(true))

// ParseBatch parses and validates an NDJSON batch request. Errors name the zero-based index of the invalid item.
func ParseBatch(body []byte) ([]request.Item, error) {
	items := make([]request.Item, 0, min(bytes.Count(body, []byte{'\n'}), request.MaxBatch))
	d := jsontext.NewDecoder(bytes.NewBuffer(body), itemOptions) // it reads a bytes.Buffer without copying it
	for {
		offset := d.InputOffset()
		var line boundedItem
		err := jsonv2.UnmarshalDecode(d, &line)
		if errors.Is(err, io.EOF) {
			return items, nil
		}
		if err != nil {
			return nil, fmt.Errorf("item %d: %w: %w", len(items), request.ErrBadValue, cmp.Or(explainItem(body, offset), err))
		}

		line.BatchItem.Meta = line.Meta
		item, err := line.Request()
		if err == nil {
			err = request.CheckBatch(len(items) + 1)
		}
		if err != nil {
			return nil, fmt.Errorf("item %d: %w", len(items), err)
		}
		items = append(items, item)
	}
}

// explainItem decodes the malformed item at an offset of body with encoding/json, so that its error is worded like
// those of the other routes.
func explainItem(body []byte, offset int64) error {
	d := json.NewDecoder(bytes.NewReader(body[offset:]))
	d.DisallowUnknownFields()
	err := d.Decode(new(boundedItem))
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		syntax.Offset += offset
	}
	return humanize.JSONError(err)
}

// ProblemOf returns the problem document for the error of an item, or nil if it has none.
func ProblemOf(i *request.Item, err error) *problem.Problem {
	if err == nil {
		return nil
	}
	p := problem.Of(err)
	if i.Get != "" {
		p.Outcome = request.None
	}
	return &p
}

// ResultOf converts the result of item n to its JSON form.
func ResultOf(n int, i *request.Item, r request.BatchResult) BatchResult {
	out := BatchResult{N: &n, Context: string(r.Value.Context + r.Receipt.Context), ETag: r.Value.ETag + r.Receipt.ETag, Operation: r.Receipt.OpID}
	if r.Value.Answers.Need > 0 {
		out.Answers = FormatAnswers(r.Value.Answers)
	}
	switch {
	case r.Err != nil:
		out.Problem = ProblemOf(i, r.Err)
		out.Status = out.Problem.Status
	case i.Get == "":
		out.Status = http.StatusNoContent
		out.Acks = FormatReceipt(r.Receipt)
		out.Need = r.Receipt.Need
		out.Count = r.Receipt.Siblings
		out.Created = r.Receipt.Created
	case len(r.Value.Siblings) == 1:
		out.Status = http.StatusOK
		out.Sibling = new(TextOf(r.Value.Siblings[0]))
	default:
		out.Status = http.StatusMultipleChoices
		for _, s := range r.Value.Siblings {
			out.Siblings = append(out.Siblings, TextOf(s))
		}
	}
	return out
}

// Request is the inverse of ResultOf.
func (b *BatchResult) Request(i *request.Item) (r request.BatchResult) {
	if b.Problem != nil {
		r.Err = problem.As(*b.Problem)
	}
	if i.Get == "" {
		if b.Acks != "" {
			var err error
			r.Receipt, err = ParseReceipt(b.Acks)
			r.Err = errors.Join(r.Err, err)
		}
		r.Receipt.Context = request.Context(b.Context)
		r.Receipt.ETag = b.ETag
		r.Receipt.OpID = b.Operation
		r.Receipt.Need = b.Need
		r.Receipt.Siblings = b.Count
		r.Receipt.Created = b.Created
		return r
	}
	r.Value.Context = request.Context(b.Context)
	r.Value.ETag = b.ETag
	r.Value.Answers, _ = ParseAnswers(b.Answers) // zero after a failed read
	if b.Sibling != nil && b.Status == http.StatusOK {
		r.Value.Siblings = []request.Sibling{b.Sibling.Request()}
	}
	for _, s := range b.Siblings {
		r.Value.Siblings = append(r.Value.Siblings, s.Request())
	}
	return r
}

// BatchOperation derives the idempotency key of item n from that of its batch.
func BatchOperation(batch string, n int) string { return batch + "/" + strconv.Itoa(n) }

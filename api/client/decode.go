package client

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

var errMalformedResponse = errors.New("malformed response")

// decodeValue decodes the response to a read. An error response has no value, but its headers still carry the causal
// context and the number of nodes that responded.
func decodeValue(r *reply) (request.Value, error) {
	if r.framed != nil {
		return r.framed.Value, nil
	}

	v := request.Value{Context: request.Context(r.header.Get(wire.Context)), ETag: decodeETag(r.header)}
	var err error
	if answers := r.header.Get(wire.Answers); answers != "" {
		v.Answers, err = wire.ParseAnswers(answers)
		if err != nil {
			return request.Value{}, fmt.Errorf("%w: %w", errMalformedResponse, err)
		}
	}
	if !r.isSuccess() {
		return v, nil
	}

	if encoding := r.header.Get("Content-Encoding"); encoding != "" && encoding != identityEncoding {
		return request.Value{}, fmt.Errorf("%w: a proxy applied content encoding %q, which was not requested", errMalformedResponse, encoding)
	}

	// A single value is the body itself, and siblings are a JSON document.
	if count := r.header.Get(wire.Siblings); count == "1" {
		v.Siblings = []request.Sibling{decodeSibling(r)}
		return v, nil
	}
	var set wire.Set
	if err := json.Unmarshal(r.body, &set); err != nil {
		return request.Value{}, fmt.Errorf("%w: siblings: %w", errMalformedResponse, err)
	}
	for _, s := range set.Siblings {
		v.Siblings = append(v.Siblings, s.Request())
	}
	return v, nil
}

// decodeETag returns the response's ETag. A tag that a proxy has weakened is returned verbatim, so that a conditional
// write with it is rejected; an empty tag would silently make the write unconditional.
func decodeETag(h http.Header) string {
	tag := h.Get("Etag")
	if strong, ok := wire.Unquote(tag); ok {
		return strong
	}
	return tag
}

// missingETag substitutes for an ETag that a proxy removed, so that a conditional write with it is rejected.
const missingETag = `W/""`

// decodeSibling decodes a response that holds a single value.
func decodeSibling(r *reply) request.Sibling {
	s := request.Sibling{
		ID: r.header.Get(wire.SiblingID), ContentType: r.header.Get("Content-Type"), Size: len(r.body), Data: r.body,
	}
	if len(r.body) == 0 && r.size > 0 { // a HEAD response declares a size but has no body
		s.Size = int(r.size)
		s.Data = nil
	}
	// Unparsable times are treated as absent.
	if modified, err := http.ParseTime(r.header.Get("Last-Modified")); err == nil {
		s.Modified = modified.In(time.UTC)
	}
	if text := r.header.Get(wire.ExpiresAt); text != "" {
		if expires, err := request.ParseExpiresAt(text); err == nil {
			s.Expires = expires
		}
	}

	for name, values := range r.header {
		if meta, ok := strings.CutPrefix(name, wire.MetaPrefix); ok {
			if s.Meta == nil {
				s.Meta = make(map[string]string)
			}
			s.Meta[strings.ToLower(meta)] = strings.Join(values, ", ")
		}
	}
	if repeated := r.header.Get(wire.Meta); repeated != "" {
		if s.Meta == nil {
			s.Meta = make(map[string]string)
		}
		_ = wire.ParseMeta(repeated, s.Meta) // unparsable metadata is treated as absent
	}
	return s
}

// decodeReceipt decodes the response to a write.
func decodeReceipt(r *reply, o request.WriteOptions) (request.Receipt, error) {
	if r.framed != nil && r.framed.HasReceipt {
		receipt := r.framed.Receipt
		receipt.OpID = o.OpID
		return receipt, nil
	}

	receipt, err := wire.ParseReceipt(r.header.Get(wire.Acks))
	if err != nil {
		return request.Receipt{}, fmt.Errorf("%w: %w", errMalformedResponse, err)
	}
	receipt.Need, err = strconv.Atoi(r.header.Get(wire.Need))
	if err != nil {
		return request.Receipt{}, fmt.Errorf("%w: %s: %w", errMalformedResponse, wire.Need, err)
	}
	receipt.Siblings, err = strconv.Atoi(r.header.Get(wire.Siblings))
	if err != nil {
		return request.Receipt{}, fmt.Errorf("%w: %s: %w", errMalformedResponse, wire.Siblings, err)
	}

	receipt.Context = request.Context(r.header.Get(wire.Context))
	receipt.ETag = decodeETag(r.header)
	receipt.OpID = o.OpID
	receipt.Created = r.status == http.StatusCreated || r.header.Get(wire.Created) == "true"

	if o.Return && r.header.Get("Preference-Applied") != "" {
		value, err := decodeValue(r)
		if err != nil {
			return request.Receipt{}, err
		}
		receipt.Value = &value
	}
	return receipt, nil
}

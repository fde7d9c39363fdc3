//go:build long

package singlefault

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

const (
	maxPlainAttempts = 8
	plainRetryDelay  = 20 * time.Millisecond
)

// plainClient follows the retry rules of docs/writing-clients.md with net/http alone. It knows no layout, never hedges
// and waits for every response, so the nodes must do all failovers.
type plainClient struct {
	http       *http.Client
	urls       []string
	operations atomic.Int64
}

func (c *plainClient) bucket(name string, n int) kv.ExtendedBucket {
	return &plainBucket{client: c, name: name, node: n}
}

func (c *plainClient) newOperationID() string { return fmt.Sprint("plain", c.operations.Add(1)) }

// plainBucket has the methods that the table's calls use.
type plainBucket struct {
	kv.ExtendedBucket
	client *plainClient
	name   string
	node   int // selects the node for first attempts
}

// plainRequest is a request with all its attempts.
type plainRequest struct {
	method, path string
	params       map[string]string // empty values are omitted, as are those of header
	header       map[string]string
	body         []byte
	isWrite      bool
	retryAge     time.Duration
	// decode, if set, reads a successful response. It can edit the body and return a retryable error.
	decode func(body []byte) error
}

// do sends r until it succeeds or is rejected, and returns the header of the last response.
func (b *plainBucket) do(ctx context.Context, r *plainRequest) (header http.Header, err error) {
	began := time.Now().Add(-r.retryAge)
	node := b.node
	lifetime := 150 * time.Millisecond

	for range maxPlainAttempts {
		deadline := time.Now().Add(lifetime) // the lab's clocks agree
		header, err = b.attempt(ctx, r, b.client.urls[node%len(b.client.urls)], deadline)
		if err == nil || request.IsFinal(err) {
			return header, err
		}

		isUnknown := r.isWrite && request.OutcomeOf(err) == request.Unknown
		if isUnknown {
			time.Sleep(time.Until(deadline))
		}
		switch {
		case r.retryAge > 0 && errors.Is(err, request.ErrPrecondition):
			return header, fmt.Errorf("%w: 412 after an unknown outcome", request.ErrWriteConflict)
		case errors.Is(err, request.ErrAttemptExpired):
			lifetime *= 2
		case request.Retryable(err):
			node++
			time.Sleep(plainRetryDelay)
		default:
			return header, err
		}
		if isUnknown || r.retryAge > 0 {
			r.retryAge = time.Since(began)
		}
	}
	// The error matches no sentinel, so that the callers do not retry it again.
	return header, fmt.Errorf("%d attempts failed: %s", maxPlainAttempts, err.Error())
}

func (b *plainBucket) attempt(ctx context.Context, r *plainRequest, base string, deadline time.Time) (http.Header, error) {
	query := make(url.Values)
	for name, value := range r.params {
		if value != "" {
			query.Set(name, value)
		}
	}
	if end, ok := ctx.Deadline(); ok && r.params != nil {
		query.Set("timeout", fmt.Sprint(max(1, time.Until(end).Milliseconds()), "ms"))
	}

	target := base + "/v1/buckets/" + b.name + r.path
	if len(query) > 0 {
		target += "?" + query.Encode()
	}
	req, err := http.NewRequestWithContext(ctx, r.method, target, bytes.NewReader(r.body))
	if err != nil {
		return nil, err
	}
	for name, value := range r.header {
		if value != "" {
			req.Header.Set(name, value)
		}
	}
	if r.isWrite {
		req.Header.Set("Attempt-Deadline", fmt.Sprint(deadline.UnixMilli()))
	}
	if r.retryAge > 0 {
		req.Header.Set("Retry-Age", fmt.Sprint(r.retryAge.Milliseconds()))
	}

	response, err := b.client.http.Do(req)
	if err != nil {
		return nil, err
	}
	body, err := io.ReadAll(response.Body)
	if err := errors.Join(err, response.Body.Close()); err != nil {
		return nil, err
	}

	if response.StatusCode >= http.StatusBadRequest {
		return response.Header, problem.Decode(response.StatusCode, response.Header.Get("Content-Type"), body)
	}
	if r.decode == nil {
		return response.Header, nil
	}
	return response.Header, r.decode(body)
}

func formatStrict(s request.Switch) string {
	if s == request.On {
		return "true"
	}
	return ""
}

func (b *plainBucket) Get(ctx context.Context, key string, o henge.ReadOptions) (value henge.Value, _ error) {
	r := &plainRequest{method: http.MethodGet, path: "/keys/" + url.PathEscape(key)}
	r.params = map[string]string{"strict": formatStrict(o.Strict)}
	if o.ForUpdate {
		r.header = map[string]string{"Read-Intent": "update", "Update-Age": fmt.Sprint(o.UpdateAge.Milliseconds())}
	}
	var body []byte
	r.decode = func(received []byte) error {
		body = received
		return nil
	}

	header, err := b.do(ctx, r)
	value.Context = request.Context(header.Get("Henge-Context"))
	value.ETag = header.Get("ETag")
	if err != nil {
		return value, err
	}
	if header.Get("Henge-Siblings") == "1" {
		meta := make(map[string]string)
		for name := range header {
			if field, ok := strings.CutPrefix(name, wire.MetaPrefix); ok {
				meta[strings.ToLower(field)] = header.Get(name)
			}
		}
		value.Siblings = []henge.Sibling{{Data: body, ContentType: header.Get("Content-Type"), Meta: meta}}
		return value, nil
	}

	var set wire.Set
	err = json.Unmarshal(body, &set)
	for _, s := range set.Siblings {
		value.Siblings = append(value.Siblings, s.Request())
	}
	return value, err
}

func (b *plainBucket) write(ctx context.Context, method, key string, body []byte, o henge.WriteOptions) (henge.Receipt, error) {
	id := cmp.Or(o.OpID, b.client.newOperationID())
	r := &plainRequest{
		method: method, path: "/keys/" + url.PathEscape(key), body: body, isWrite: true, retryAge: o.RetryAge,
		params: map[string]string{"strict": formatStrict(o.Strict)},
		header: map[string]string{
			"Idempotency-Key": id, "Content-Type": o.ContentType, "Henge-Context": string(o.Context),
			"If-Match": o.IfMatch, "If-None-Match": o.IfNoneMatch,
		},
	}
	for name, value := range o.Meta {
		r.header[wire.MetaPrefix+name] = value
	}

	header, err := b.do(ctx, r)
	return henge.Receipt{OpID: id, ETag: header.Get("ETag"), Context: request.Context(header.Get("Henge-Context"))}, err
}

func (b *plainBucket) Put(ctx context.Context, key string, value []byte, o henge.WriteOptions) (henge.Receipt, error) {
	return b.write(ctx, http.MethodPut, key, value, o)
}

func (b *plainBucket) Delete(ctx context.Context, key string, o henge.WriteOptions) (henge.Receipt, error) {
	return b.write(ctx, http.MethodDelete, key, nil, o)
}

func (b *plainBucket) MergeWith(ctx context.Context, key string, o henge.WriteOptions, edits ...henge.Edit) (henge.Receipt, error) {
	body, err := request.EncodeEdits(edits...)
	if err != nil {
		return henge.Receipt{}, err
	}
	o.ContentType = "application/vnd.henge.update+json"
	return b.write(ctx, http.MethodPatch, key, body, o)
}

func (b *plainBucket) UpdateWith(ctx context.Context, key string, merge func([]henge.Sibling) (henge.Merged, error)) (henge.Receipt, error) {
	return request.UpdateWith(ctx, b, key, merge)
}

// Batch resends the items whose errors are retryable.
func (b *plainBucket) Batch(ctx context.Context, items []henge.Item, _ henge.BatchOptions) []henge.BatchResult {
	results := make([]henge.BatchResult, len(items))
	lines := make([][]byte, len(items))
	var pending []int
	for i, item := range items {
		if item.Get == "" {
			item.Write.OpID = b.client.newOperationID()
		}
		encoded, itemErr := wire.ItemOf(&item)
		line, jsonErr := json.Marshal(encoded)
		results[i].Err = cmp.Or(itemErr, jsonErr, io.ErrUnexpectedEOF)
		lines[i] = append(line, '\n')
		pending = append(pending, i)
	}

	r := &plainRequest{method: http.MethodPost, path: "/batch", params: map[string]string{}, body: bytes.Join(lines, nil), isWrite: true}
	r.decode = func(body []byte) (retryable error) {
		for line := range bytes.Lines(body) {
			var result wire.BatchResult
			if err := json.Unmarshal(line, &result); err != nil {
				return err
			}
			if result.N != nil {
				i := pending[*result.N]
				results[i] = result.Request(&items[i])
			}
		}

		// An unknown outcome of any item determines how the batch is resent.
		pending = nil
		r.body = nil
		for i, result := range results {
			if !request.Retryable(result.Err) {
				continue
			}
			pending = append(pending, i)
			r.body = append(r.body, lines[i]...)
			if retryable == nil || request.OutcomeOf(result.Err) == request.Unknown {
				retryable = result.Err
			}
		}
		return retryable
	}

	_, err := b.do(ctx, r)
	for _, i := range pending {
		results[i].Err = err
	}
	return results
}

// Scan reads one page, and starts over if that ends with a retryable error.
func (b *plainBucket) Scan(ctx context.Context, o henge.ScanOptions) iter.Seq2[henge.Entry, error] {
	r := &plainRequest{method: http.MethodGet, path: "/keys"}
	r.params = map[string]string{"prefix": o.Prefix, "from": o.From, "limit": strconv.Itoa(o.Limit), "values": "true"}
	if o.Query == nil {
		r.params["sorted"] = "true"
	} else {
		r.params["index"] = o.Query.Index
		r.params["eq"] = fmt.Sprint(o.Query.Equal[0])
	}

	var page []henge.Entry
	r.decode = func(body []byte) error {
		page = nil
		for text := range bytes.Lines(body) {
			var line wire.Line
			switch err := json.Unmarshal(text, &line); {
			case err != nil:
				return err
			case line.Error != nil:
				return problem.As(*line.Error)
			case line.Complete != nil:
				return nil
			}
			page = append(page, line.Entry())
		}
		return io.ErrUnexpectedEOF
	}

	return func(yield func(henge.Entry, error) bool) {
		if _, err := b.do(ctx, r); err != nil {
			yield(henge.Entry{}, err)
			return
		}
		for _, entry := range page {
			if !yield(entry, nil) {
				return
			}
		}
	}
}

// holdLock acquires and releases a lock through its own routes.
func (b *plainBucket) holdLock(ctx context.Context, name string) error {
	var grant struct{ Token int64 }
	_, err := b.do(ctx, &plainRequest{
		method: http.MethodPost, path: "/locks/" + name, body: []byte(`{"holder":"a"}`),
		decode: func(body []byte) error { return json.Unmarshal(body, &grant) },
	})
	if err != nil {
		return err
	}

	_, err = b.do(ctx, &plainRequest{method: http.MethodDelete, path: fmt.Sprintf("/locks/%s?holder=a&token=%d", name, grant.Token)})
	return err
}

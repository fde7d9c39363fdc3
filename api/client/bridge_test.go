package client

import (
	"bytes"
	"cmp"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"time"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/api/quick"
	"github.com/hengedb/henge/api/wire"
)

// WithCalls returns h as a handler that also serves binary calls. Unless h does so itself, it receives the equivalent HTTP
// requests, so that one fake or faulty node tests both transports.
func WithCalls(h http.Handler) interface {
	http.Handler
	quick.CallHandler
} {
	return callBridge{h}
}

type callBridge struct{ http.Handler }

func (b callBridge) ServeCall(x *quick.Exchange) {
	switch native := b.Handler.(type) {
	case *api.Server:
		native.Calls().ServeCall(x)
		return
	case quick.CallHandler:
		native.ServeCall(x)
		return
	}

	response := httptest.NewRecorder()
	b.ServeHTTP(response, requestOf(x))
	_, _ = x.Write(x.WriteHead(replyOf(&x.Call, response))) // an error closes the connection
}

func requestOf(x *quick.Exchange) *http.Request {
	m := &x.Call
	o := &operation{call: m, method: m.Method(), timeout: cmp.Or(m.Read.Timeout, m.Write.Timeout)}
	o.prepareHTTP()

	r := o.newRequest(x.Context(), &node{base: &url.URL{Host: m.Host}}, o.timeout)
	r.URL.Host = ""
	r.RequestURI = r.URL.RequestURI()
	r.RemoteAddr = x.RemoteAddr()
	r.Body = io.NopCloser(bytes.NewReader(m.Value))
	r.ContentLength = int64(len(m.Value))

	setIf := func(isSet bool, name, value string) {
		if isSet {
			r.Header.Set(name, value)
		}
	}
	setIf(m.Cluster != "", wire.ClusterID, m.Cluster)
	setIf(m.Authorization != "", "Authorization", m.Authorization)
	setIf(wire.KeyHeader(m.Key) != "", wire.KeySent, wire.KeyHeader(m.Key))
	setIf(m.IsBulk, wire.Priority, wire.PriorityBulk)
	setIf(m.DefaultTimeout != 0, wire.DefaultTimeout, m.DefaultTimeout.String())
	setIf(m.HasDeadline, wire.AttemptDeadline, strconv.FormatInt(m.Write.Attempt.Deadline, 10))
	setIf(m.Write.RetryAge != 0, wire.RetryAge, formatAge(m.Write.RetryAge))
	return r
}

func replyOf(m *wire.Call, response *httptest.ResponseRecorder) *wire.Reply {
	r := &reply{status: response.Code, header: response.Header(), body: response.Body.Bytes()}
	r.size, _ = strconv.ParseInt(r.header.Get("Content-Length"), 10, 64) // 0 if absent
	if m.Read.NoValue && r.isSuccess() {
		r.body = nil
	}

	out := &wire.Reply{Status: r.status, Cluster: r.clusterID()}
	out.Time, _ = r.clusterTime()

	// A result that cannot be decoded stays empty, as in a reply from a faulty node.
	if m.Op == wire.OpGet {
		out.Value, _ = decodeValue(r)
	} else if receipt, err := decodeReceipt(r, m.Write); err == nil {
		out.Receipt, out.HasReceipt = receipt, true
	}

	if !r.isSuccess() {
		seconds, _ := strconv.Atoi(r.header.Get("Retry-After")) // 0 if absent
		out.RetryAfter = time.Duration(seconds) * time.Second
		out.Problem = string(r.body)
	}
	return out
}

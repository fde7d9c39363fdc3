package features

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"math/rand/v2"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// proxyFault is what the proxy does to an attempt of a write.
type proxyFault string

const (
	forwardAtOnce   proxyFault = "forwarded"
	delayRequest    proxyFault = "delayed"
	resetAndDeliver proxyFault = "delivered after a reset"
	delayResponse   proxyFault = "answered late"
	dropResponse    proxyFault = "left without a response"
	replayAtOnce    proxyFault = "replayed at once"
	replayLater     proxyFault = "replayed after its deadline"
)

// deliveryTimeout is how long the proxy waits for a node. It outlasts the longest stall.
const deliveryTimeout = 2 * time.Minute

// errBadGateway does not wrap its cause, because a client cannot tell whether a proxy has delivered its request.
var errBadGateway = errors.New("the proxy has reset the connection")

// proxyPlan is what the proxy does to the writes of one session.
type proxyPlan struct {
	fault  proxyFault
	delay  time.Duration
	header http.Header // added to each attempt

	// If set, the first attempt's late copy is delivered when this is closed, instead of after the delay.
	release <-chan struct{}

	// What happens to the second attempt. The zero value forwards it.
	retryFault proxyFault
	retryDelay time.Duration
}

func (c *Config) drawProxyPlan(r *rand.Rand) *proxyPlan {
	// The longest delay exceeds the 30 seconds for which a linearizable key remembers a write that was not retried.
	maxDelay := draw.Pick(r, 100*time.Millisecond, 300*time.Millisecond, time.Second, time.Second, 5*time.Second, time.Minute)
	return &proxyPlan{
		fault: pickFavorite(c, r, "proxy fault",
			forwardAtOnce, delayRequest, resetAndDeliver, resetAndDeliver, resetAndDeliver, delayResponse, dropResponse, replayAtOnce, replayLater),
		delay:      draw.Between(r, 0, maxDelay),
		retryFault: pickFavorite(c, r, "retry fault", forwardAtOnce, forwardAtOnce, forwardAtOnce, delayRequest, delayResponse, dropResponse),
		retryDelay: draw.Between(r, 0, min(maxDelay, time.Second)),
	}
}

// proxiedCall is one call of a client, with all its attempts. It travels in the context, under proxiedCallKey.
type proxiedCall struct {
	proxyPlan
	ops      []*model.Operation
	attempts atomic.Int64
}

type proxiedCallKey struct{}

// throughProxy returns the context for a call that carries the given operations.
func (c *session) throughProxy(ctx context.Context, ops ...*model.Operation) context.Context {
	if c.proxy == nil {
		return ctx
	}

	call := &proxiedCall{proxyPlan: *c.proxy, ops: ops}
	if call.fault == replayLater && c.route == viaPlainHTTP && !c.hasFewWrites {
		c.limitLateReplay(call)
	}
	for _, o := range ops {
		o.IsReplayed = call.fault == replayAtOnce || call.fault == replayLater
		o.HasProxyFault = call.fault != forwardAtOnce || cmp.Or(call.retryFault, forwardAtOnce) != forwardAtOnce
	}
	return context.WithValue(ctx, proxiedCallKey{}, call)
}

// limitLateReplay adapts the late replay of a write without a deadline to a busy key, which soon forgets the write.
func (c *session) limitLateReplay(call *proxiedCall) {
	// A condition leaves no replay record, and the model cannot check a document or a batch that is applied again.
	o := call.ops[0]
	isPlainWrite := (o.F == history.Put || o.F == history.Delete) && !o.IsConditional
	if len(call.ops) > 1 || !isPlainWrite {
		call.fault = replayAtOnce
		c.cluster.SawIf(true, "a late replay was sent at once, because its key is busy")
		return
	}

	// Once the record has been evicted, the replay explains the loss of all writes before it, so keep that period short.
	call.delay = min(call.delay, time.Second)
	call.release = nil
}

// proxy is a faulty load balancer between the HTTP clients and the nodes. Like HAProxy, it hides a client's disconnect
// from the node.
type proxy struct{ *Workload }

// RoundTrip implements http.RoundTripper.
func (p proxy) RoundTrip(req *http.Request) (*http.Response, error) {
	call, isProxied := req.Context().Value(proxiedCallKey{}).(*proxiedCall)
	if !isProxied || req.Method == http.MethodGet {
		return p.transport.RoundTrip(req)
	}

	// Serializing the request also reports to the client's trace that it has been sent.
	req = req.Clone(req.Context())
	maps.Copy(req.Header, call.header)
	var raw bytes.Buffer
	if err := req.WriteProxy(&raw); err != nil {
		return nil, err
	}

	replies := make(chan *http.Response, 1)
	p.tasks.Go(func() { p.forward(call, raw.Bytes(), replies) })
	select {
	case <-req.Context().Done():
		return nil, context.Cause(req.Context())
	case response := <-replies:
		if response == nil {
			return nil, errBadGateway
		}
		return response, nil
	}
}

// forward delivers one attempt, and sends the client its response, or nil for a reset.
//
//nolint:bodyclose // the bodies are in memory
func (p proxy) forward(call *proxiedCall, raw []byte, replies chan<- *http.Response) {
	fault, delay := forwardAtOnce, call.delay
	var release <-chan struct{}
	switch call.attempts.Add(1) {
	case 1:
		fault, release = call.fault, call.release
	case 2:
		fault, delay = cmp.Or(call.retryFault, forwardAtOnce), call.retryDelay
	}
	p.cluster.SawIf(true, "a proxied write was "+string(fault))

	switch fault {
	case forwardAtOnce:
		replies <- p.deliver(call, raw)
	case delayRequest:
		p.pause(delay)
		replies <- p.deliver(call, raw)
	case resetAndDeliver:
		replies <- nil
		p.hold(release, delay)
		p.deliver(call, raw)
	case delayResponse:
		response := p.deliver(call, raw)
		p.pause(delay)
		replies <- response
	case dropResponse:
		p.deliver(call, raw)
		replies <- nil
	case replayAtOnce:
		response := p.deliver(call, raw)
		p.deliver(call, raw)
		replies <- response
	case replayLater:
		replies <- p.deliver(call, raw)
		if call.ops[0].LacksDeadline {
			p.hold(release, delay)
		} else {
			p.pause(client.DefaultTimeout + delay) // no deadline is later than the end of its call
		}
		p.deliver(call, raw)
	}
}

// hold waits until release is closed or, if that is nil, for the delay.
func (p proxy) hold(release <-chan struct{}, delay time.Duration) {
	if release != nil {
		<-release
		delay = 2 * time.Millisecond // so that the late copy would get a higher timestamp
	}
	p.pause(delay)
}

// deliver sends a request to its node, and returns the buffered response, or nil if there is none.
func (p proxy) deliver(call *proxiedCall, raw []byte) *http.Response {
	ctx, cancel := context.WithTimeout(p.ctx, deliveryTimeout)
	defer cancel()

	req, err := http.ReadRequest(bufio.NewReader(bytes.NewReader(raw)))
	if err != nil {
		panic(err) // net/http has written the request
	}
	deadline, _ := strconv.ParseInt(req.Header.Get(wire.AttemptDeadline), 10, 64) // 0 if there is none
	defer p.Delivered(p.Now(), deadline, call.ops...)

	response, err := p.transport.RoundTrip(req.WithContext(ctx))
	if err != nil {
		return nil
	}

	body, err := io.ReadAll(response.Body)
	if errors.Join(err, response.Body.Close()) != nil {
		return nil
	}
	response.Body = io.NopCloser(bytes.NewReader(body))
	return response
}

package client

import (
	"net/http"
	"time"

	"github.com/hengedb/henge/api/wire"
)

// A write has its operation ID in wire.Operation. If it had wire.Idempotency, net/http would resend it after a broken
// connection, in a proxy too, and without Retry-Age. Nodes of 0.14.0 know only that older header. They reject the other before
// they store anything, after which the client repeats the request with the older one.

// oldHeaderInterval is how long a URL gets the older header after a rejection, so that few values are uploaded twice. Nodes
// of both releases accept that header, so a load balancer may pick either.
const oldHeaderInterval = time.Minute

// rejectsOperationHeader reports whether a node of 0.14.0 has sent the reply to a write.
func (o *operation) rejectsOperationHeader(r *reply) bool {
	return r.status == http.StatusBadRequest && o.decodeError(r).Field == wire.Operation
}

// adaptOperationHeader moves the operation ID of a request to the older header, if n has recently needed that.
func (n *node) adaptOperationHeader(h http.Header, now time.Duration) {
	if id := h[wire.Operation]; id != nil && now < time.Duration(n.oldHeaderUntil.Load()) {
		h[wire.Idempotency] = id
		delete(h, wire.Operation)
	}
}

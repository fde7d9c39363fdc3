package rpc

import (
	"time"

	"github.com/hengedb/henge/storage/clock"
)

// This file keeps the names that earlier releases exported.

// Deprecated: Use [Request.SendKeepAliveAfter].
func (r *Request) SendReceiptAfter(delay time.Duration) clock.Timer {
	return r.SendKeepAliveAfter(delay)
}

package api

import (
	"github.com/hengedb/henge/internal/feature/claimstate"
	"github.com/hengedb/henge/replication/request"
)

// handleClaims tells an import or a restore whether a bucket that its token cannot read has the claims of its records. It
// reveals only the name of a bucket, which every token can list.
func (c *call) handleClaims() int {
	value, err := c.server.keys.Get(c.r.Context, c.route.bucket, claimstate.Key, request.ReadOptions{Trace: c.traceparent})
	state, err := claimstate.FromValue(value, err)
	return c.writeResult(state.Summary(), err)
}

package api_test

import (
	"testing"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

func TestFinalizeUpgrade_Statuses(t *testing.T) {
	requireStatus(t, doRequest(t, openNode(t).Handler(), newRequest("POST", wire.FinalizeUpgrade, "")), 204)

	for err, status := range map[error]int{request.ErrNotReady: 503, request.ErrLevel: 409} {
		node := &fakeNode{err: err}
		h := must.Get(api.New(api.Options{Keys: node, Admin: node}))(t)
		requireStatus(t, doRequest(t, h, newRequest("POST", wire.FinalizeUpgrade, "")), status)
	}
}

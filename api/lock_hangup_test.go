package api_test

import (
	"context"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// observedKeys serves gets and puts from a node, and calls afterPut after each put.
type observedKeys struct {
	*fakeNode
	node     *henge.Node
	afterPut func()
}

func (k observedKeys) Get(ctx context.Context, bucket, key string, o request.ReadOptions) (request.Value, error) {
	return k.node.Bucket(bucket).Get(ctx, key, o)
}

func (k observedKeys) Put(ctx context.Context, bucket, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	defer k.afterPut()
	return k.node.Bucket(bucket).Put(ctx, key, value, o)
}

// A client leaves once its claim is stored, and so never receives the grant. The server notices that on the connection
// or in the request's context, and the lock is free afterwards.
func TestLocks_ClientLeaves(t *testing.T) {
	for _, cancels := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			var hasHungUp atomic.Bool
			ctx, cancel := context.WithCancel(request.WithConnection(t.Context(), hasHungUp.Load))
			defer cancel()
			keys := observedKeys{&fakeNode{}, openNode(t), func() {
				hasHungUp.Store(true)
				if cancels {
					cancel()
				}
			}}

			server := must.Get(api.New(api.Options{Keys: keys, Admin: keys}))(t)
			server.ServeHTTP(httptest.NewRecorder(), newRequest("POST", lockPath, `{"holder":"a"}`).WithContext(ctx))
			if !hasHungUp.Load() {
				t.Fatal("no claim was stored")
			}
			requireStatus(t, doRequest(t, keys.node.Handler(), newRequest("POST", lockPath, `{"holder":"b"}`)), 200)
		})
	}
}

package client_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// Although one round trip raises an estimate only so far, the calls to a node that stays slow soon need one attempt again.
func TestLatency_FollowsLastingSlowdown(t *testing.T) {
	const callsToAdapt = 6
	for name, write := range map[string]func(*testing.T, *client.Bucket){
		"put": func(t *testing.T, b *client.Bucket) {
			must.Get(b.Put(t.Context(), "k", nil, client.WriteOptions{}))(t)
		},
		"batch": func(t *testing.T, b *client.Bucket) {
			must.Do(t, b.Batch(t.Context(), []request.Item{{Put: "k"}}, request.BatchOptions{})[0].Err)
		},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			const delay = 1300 * time.Millisecond
			p := &writeProxy{node: openNode(t).Handler()}
			p.fault = func(n int, w http.ResponseWriter, r *http.Request) {
				if n > 0 {
					time.Sleep(delay)
				}
				p.node.ServeHTTP(w, r)
			}
			b := dialInBubble(t, p).Bucket("default")
			defer time.Sleep(delay) // for abandoned attempts
			for range 1 + callsToAdapt {
				write(t, b)
			}

			before := len(p.retries())
			for range 5 {
				write(t, b)
			}
			if attempts := len(p.retries()) - before; attempts != 5 {
				t.Errorf("five calls took %d attempts", attempts)
			}
		}))
	}
}

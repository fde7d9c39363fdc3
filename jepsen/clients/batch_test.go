//go:build linux && long

package clients

import (
	"encoding/json"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

// A batch deletes a key and then patches it. If the delete may be resent, the patch fails too, because the delete would
// undo it.
func TestBatch_UndecidedWriteBlocksItsKey(t *testing.T) {
	for name, tc := range map[string]struct {
		err            error
		isRequestError bool
		wantPatches    int64
	}{
		"retryable item":   {err: request.ErrOverload},
		"rejected request": {err: request.ErrTooLarge, isRequestError: true},
		"rejected item":    {err: request.ErrPrecondition, wantPatches: 1},
	} {
		t.Run(name, func(t *testing.T) {
			forEachScript(t, func(t *testing.T, language string) {
				var patches atomic.Int64
				node := new(fakeNode)
				node.start(t, func(w http.ResponseWriter, r *http.Request) {
					var item struct{ Delete *string }
					switch err := json.NewDecoder(r.Body).Decode(&item); {
					case err != nil: // the client has given up
					case item.Delete == nil:
						patches.Add(1)
						node.acknowledge(w)
					case tc.isRequestError:
						node.reject(w, tc.err)
					default:
						node.rejectItem(w, tc.err)
					}
				})

				d := startDriver(t, language, config{URLs: []string{node.url}, TimeoutMillis: 2000})
				items := []command{newCommand("delete", "b", "k", ""), newCommand("patch", "b", "k", `{"inc":{"jam":1}}`)}
				results := d.ok(t, command{Op: "batch", Bucket: "b", Items: items}).Items

				if results[0].Error == "" || patches.Load() != tc.wantPatches {
					t.Fatalf("the node received %d patches, want %d; results: %+v", patches.Load(), tc.wantPatches, results)
				}
				if tc.wantPatches == 0 {
					results[1].wantError(t, results[0].Code, "none")
				}
			})
		})
	}
}

// rejectItem responds to a batch of one item.
func (n *fakeNode) rejectItem(w http.ResponseWriter, err error) {
	n.setTime(w)
	w.Header().Set(wire.Acks, "0")
	_ = json.NewEncoder(w).Encode(map[string]any{"n": 0, "problem": problem.Of(err)}) // the client may have left
}

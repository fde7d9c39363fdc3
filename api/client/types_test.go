package client_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// Each kind of edit changes a document over HTTP as its comment says.
func TestEdits_ChangeDocument(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := openNode(t)
		must.Get(node.OpenBucket(t.Context(), "carts", henge.BucketSettings{Policy: henge.PolicyMerge}))(t)
		carts := dialInBubble(t, node.Handler()).Bucket("carts")
		wantDocument := func(want map[string]any) {
			t.Helper()
			var got map[string]any
			must.Do(t, json.Unmarshal(must.Get(carts.Get(t.Context(), "k", client.ReadOptions{}))(t).Latest(), &got))
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("document (-want +got):\n%s", diff)
			}
		}

		must.Get(carts.Merge(t.Context(), "k",
			client.Set("owner", "ada"), client.Inc("visits", 2), client.Add("tags", "new", "gift"),
			client.Set("coupon", "tea"), client.Expire("coupon", time.Second),
		))(t)
		wantDocument(map[string]any{"owner": "ada", "visits": 2.0, "tags": []any{"gift", "new"}, "coupon": "tea"})

		must.Get(carts.Merge(t.Context(), "k",
			client.Drop("owner"), client.Inc("visits", 3), client.Remove("tags", "new"), client.Patch([]byte(`{"paid":true}`)),
		))(t)
		time.Sleep(2 * time.Second)
		wantDocument(map[string]any{"visits": 5.0, "tags": []any{"gift"}, "paid": true})
	})
}

// The client and the root package classify an error alike, also through a wrapper.
func TestErrors_Classification(t *testing.T) {
	type class struct {
		Outcome              request.Outcome
		IsRetryable, IsFinal bool
	}
	for name, c := range map[string]struct {
		err  error
		want class
	}{
		"overload":         {client.ErrOverload, class{Outcome: client.None, IsRetryable: true}},
		"timeout":          {client.ErrTimeout, class{Outcome: client.Unknown, IsRetryable: true}},
		"failed condition": {client.ErrPrecondition, class{Outcome: client.None}},
		"final rejection":  {&request.FinalError{Err: client.ErrPrecondition}, class{Outcome: client.None, IsFinal: true}},
		"foreign error":    {errors.New("sold out"), class{Outcome: client.Unknown}},
	} {
		err := fmt.Errorf("save the order: %w", c.err)
		if got := (class{client.OutcomeOf(err), client.Retryable(err), client.IsFinal(err)}); got != c.want {
			t.Errorf("%s: the client reports %+v, want %+v", name, got, c.want)
		}
		if got := (class{henge.OutcomeOf(err), henge.Retryable(err), henge.IsFinal(err)}); got != c.want {
			t.Errorf("%s: the root package reports %+v, want %+v", name, got, c.want)
		}
	}
}

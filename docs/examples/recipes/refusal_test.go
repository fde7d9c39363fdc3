package recipes

import (
	"errors"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

// docs/recipes.md quotes this function.

func describeOrder(err error) string {
	switch {
	case err == nil:
		return "placed"
	case errors.Is(err, ErrSoldOut):
		return "sold out"
	case henge.OutcomeOf(err) == henge.Unknown:
		return "may have been placed"
	}
	return "not placed"
}

// A customer whose order was refused is not told that it may have been placed.
func TestGoPage_DescribesRefusal(t *testing.T) {
	withShop(t, func(t *testing.T, node *henge.Node) {
		ctx := t.Context()
		stock := node.Bucket("stock")
		must.Get(kv.JSON[int]{Bucket: stock}.Create(ctx, "tea", 1))(t)

		for _, c := range []struct{ item, want string }{{"tea", "placed"}, {"tea", "sold out"}, {"", "not placed"}} {
			err := takeStock(ctx, stock, c.item, 1)
			if got := describeOrder(err); got != c.want {
				t.Errorf("%v is described as %q, want %q", err, got, c.want)
			}
		}
	})
}

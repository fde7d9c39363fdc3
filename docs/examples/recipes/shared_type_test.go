package recipes

import (
	"encoding/json/jsontext"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

// docs/data-modelling.md quotes Address.

type Address struct {
	Street string         `json:"street"`
	City   string         `json:"city"`
	Rest   jsontext.Value `json:",embed"` // from encoding/json/jsontext
}

// With an embedded field, every kind of write gives the exact result for edits that would otherwise fail or be misjudged.
func TestChangingData_EmbeddedField(t *testing.T) {
	const stored = `[{"street":"a","city":"York","flat":1},{"street":"b","city":"York","flat":9007199254740993},{"street":"c","city":"York","flat":3}]`
	const want = `[{"street":"d","city":"York","flat":1},{"street":"e","city":"Hull","flat":9007199254740993},{"street":"c","city":"York"}]`
	edit := func(list []Address) ([]Address, error) {
		list[0].Street, list[0].City = "d", "York"
		list[1].Street, list[1].City = "e", "Hull"
		list[2] = Address{Street: "c", City: "York"}
		return list, nil
	}

	withShop(t, func(t *testing.T, node *henge.Node) {
		ctx := t.Context()
		addresses := kv.JSON[[]Address]{Bucket: node.Bucket("sales")}
		readAndEdit := func(key string) (etag string, list []Address) {
			entry := must.Get(addresses.Read(ctx, key))(t)
			return entry.ETag, must.Get(edit(entry.Value))(t)
		}
		keys := []string{"update", "swap", "put"}
		for _, key := range keys {
			must.Get(kv.Put(ctx, addresses.Bucket, key, []byte(stored), henge.WriteOptions{}))(t)
		}

		must.Get(addresses.Update(ctx, "update", edit))(t)
		etag, list := readAndEdit("swap")
		must.Get(addresses.CompareAndSwap(ctx, "swap", etag, list))(t)
		_, list = readAndEdit("put")
		must.Get(addresses.Put(ctx, "put", list))(t)

		for _, key := range keys {
			if got := must.Get(addresses.Bucket.Get(ctx, key, henge.ReadOptions{}))(t).Latest(); string(got) != want {
				t.Errorf("the %s stored %s, want %s", key, got, want)
			}
		}
	})
}

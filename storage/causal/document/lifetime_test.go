package document

import (
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/hengedb/henge/internal/testutil/property"
	"github.com/hengedb/henge/storage/causal"
)

// Each case begins with a cart that expires at 100, on replicas 0 and 1.
func TestDocumentExpiry_Cases(t *testing.T) {
	const (
		cart     = `{"items":{"tea":1},"owner":"alice"}`
		addMilk  = `{"inc":{"items/milk":1}}`
		withMilk = `{"items":{"milk":1,"tea":1},"owner":"alice"}`
		onlyMilk = `{"items":{"milk":1}}`
	)
	for name, test := range map[string]func(c *testCluster){
		"edit keeps it": func(c *testCluster) {
			c.write(0, 0, addMilk)
			c.expect(99, withMilk)
			c.expect(100, "")
		},
		"edit by a node without a copy keeps it": func(c *testCluster) {
			c.write(2, 0, addMilk)
			c.expect(99, withMilk)
			c.expect(100, "")
		},
		"edit by a node without the setting keeps it": func(c *testCluster) {
			c.expiresWhole = false
			c.write(0, 0, addMilk)
			c.expect(100, "")
		},
		"edit keeps a concurrent renewal": func(c *testCluster) {
			c.write(0, 200, `{}`)
			c.write(1, 0, addMilk)
			c.expect(199, withMilk)
			c.expect(200, "")
		},
		"removal with a TTL renews it": func(c *testCluster) {
			c.write(0, 200, `{"drop":["items"]}`)
			c.expect(199, `{"owner":"alice"}`)
			c.expect(200, "")
		},
		"edit removes it": func(c *testCluster) {
			c.write(0, Never, addMilk)
			c.expect(999, withMilk)
		},
		"put removes it": func(c *testCluster) {
			c.write(0, 0, cart)
			c.expect(999, cart)
		},
		"later edit begins a new document": func(c *testCluster) {
			c.write(1, 0, `{"set":{"unseen":1}}`)
			c.now = 100
			c.write(0, 200, addMilk)
			c.expect(199, onlyMilk)
		},
		"later edit by a node without a copy survives": func(c *testCluster) {
			c.now = 100
			c.write(2, 0, addMilk)
			c.expect(999, onlyMilk)
		},
		"edit that survives a delete expires": func(c *testCluster) {
			c.write(0, 0, "delete")
			c.write(1, 0, addMilk)
			c.expect(99, onlyMilk)
			c.expect(100, "")
		},
		"delete removes it": func(c *testCluster) {
			c.write(1, 200, `{}`)
			c.write(0, 0, "delete")
			c.write(0, 0, addMilk)
			c.expect(999, onlyMilk)
		},
		"clocks were ahead": func(c *testCluster) {
			c.now = 90
			c.write(0, 0, addMilk)
			c.now = 10
			c.write(0, 50, `{}`)
			c.expect(49, withMilk)
			c.expect(50, "")
		},
		"field TTLs outlast restores and renewals": func(c *testCluster) {
			c.write(0, 0, `{"drop":["items","owner"],"set":{"a":1,"b":2,"c":3},"ttl":{"a":"59ms","b":"99ms","c":"1s"}}`)
			update, expiry := c.snapshot(0)
			if expiry != 100 {
				c.t.Errorf("the snapshot expires at %d, want 100", expiry)
			}

			restored := newCluster(c.t, true)
			restored.write(0, expiry, update)
			restored.renew(0, "put", 150)
			restored.renew(0, "patch", 200)
			restored.expect(60, `{"b":2,"c":3}`)
			restored.expect(100, `{"c":3}`)
			restored.expect(200, "")
		},
		"folded counters expire": func(c *testCluster) {
			c.write(0, 0, `{"inc":{"items/milk":3}}`)
			c.write(1, 0, `{"inc":{"items/milk":-2}}`)
			c.converge()
			r := c.replicas[0]
			folded, err := Shrink(r.o, nil, causal.Epoch{Number: 1})
			c.check(err)
			if !Foldable(r.o, 2) || len(folded.Siblings) >= len(r.o.Siblings) {
				c.t.Error("the counters were not folded")
			}
			r.o = folded
			c.write(1, 200, `{}`)
			c.expect(199, withMilk)
			c.expect(200, "")

			c.write(0, 0, addMilk)
			if Foldable(r.o, 2) {
				c.t.Error("the counters of two documents are foldable")
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := newCluster(t, true)
			c.write(0, 100, cart)
			c.send(0, 1)
			test(c)
		})
	}
}

// Fields that were stored before the setting keep their expiry until they are written, or the document is renewed.
func TestDocumentExpiry_OlderEntries(t *testing.T) {
	for text, want := range map[string]string{
		`{"set":{"b":1}}`: `{"b":1}`,
		`{"inc":{"n":1}}`: `{"b":0,"n":3}`,
		`{}`:              `{"a":1,"b":0,"n":2}`,
		`{"a":1,"n":2}`:   `{"a":1,"n":2}`,
	} {
		c := newCluster(t, false)
		c.write(0, 100, `{"set":{"a":1},"inc":{"n":1}}`)
		c.expiresWhole = true
		c.write(0, 0, `{"set":{"b":0},"inc":{"n":1}}`)
		c.write(0, 200, text)
		c.expect(199, want)
		c.expect(200, "")
	}
}

// With a default TTL, partitioned replicas converge on what a single one would have: all edits since the last pause
// that was as long as the TTL.
func TestDocumentExpiry_MatchesSerialOrder(t *testing.T) {
	const ttl = 100
	property.Check(t, func(t *rapid.T) {
		c := newCluster(t, true)
		replicas := rapid.IntRange(0, 2)
		var members []string
		for range rapid.IntRange(1, 30).Draw(t, "edits") {
			pause := rapid.SampledFrom([]int64{1, 30, 60, ttl - 1, ttl}).Draw(t, "pause")
			if pause >= ttl {
				members = nil
			}
			c.now += pause

			member := fmt.Sprintf(`"%04d"`, c.now)
			members = append(members, member)
			c.write(replicas.Draw(t, "replica"), c.now+ttl, `{"inc":{"n":1},"add":{"s":[`+member+`]}}`)
			c.send(replicas.Draw(t, "from"), replicas.Draw(t, "to"))
		}

		c.expect(c.now+ttl-1, fmt.Sprintf(`{"n":%d,"s":[%s]}`, len(members), strings.Join(members, ",")))
		c.expect(c.now+1, "")
		if !c.replicas[0].o.IsDeletedOrExpiring() {
			t.Error("the expired document would never be collected")
		}
	})
}

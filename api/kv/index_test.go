package kv_test

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/testutil/must"
)

type postAudit struct {
	Editor, Ambiguous string
	Title             int // hidden by that of indexedPost
	Label             int // hidden by the tag in postSource
}

type postSource struct {
	*indexedPost
	Ambiguous string
	Name      string `json:"Label"`
}

type indexedPost struct {
	postAudit
	*postSource
	Title   string
	Status  string             `json:"status,omitempty"`
	Likes   int                `json:"likes"`
	Views   uint               `json:"views,omitzero"`
	Rank    *float64           `json:"rank,omitempty"`
	Price   json.Number        `json:"price,omitempty"`
	Quoted  int64              `json:"quoted,string"`
	Draft   bool               `json:"draft,omitempty"`
	Pinned  bool               `json:"a/b"`
	At      *time.Time         `json:"at,omitzero"`
	Replies []indexedPost      `json:"replies"`
	Scores  map[string]int     `json:"scores,omitempty"`
	Size    struct{ Rows int } `json:"size,omitzero"`
	Hash    []byte             `json:"hash"`
	Extra   map[string]any     `json:"extra"`
	Raw     json.RawMessage    `json:"raw"`
	Addr    netip.Addr         `json:"addr"`
	Secret  string             `json:"-"`
}

type indexCounter int

func (c *indexCounter) EnsureIndex(context.Context, string, string, ...string) error {
	*c++
	return nil
}

// An index is created only if its fields suit the type. Otherwise the error has the remedy.
func TestEnsureIndex_ChecksFields(t *testing.T) {
	const accepted = ""
	for remedy, fields := range map[string]string{
		accepted: "status status:time Title Editor Label likes:number likes:string rank:number price:number a~1b at:time " +
			"likes rank price scores/* replies/*/likes quoted:number quoted:string " +
			"replies/*/replies/*/status scores/*:number scores/x:number hash extra/x/y raw/x:time addr * @partition",
		`want one of ["Editor" "Label" "Title" "a/b"`: "Status title Secret - Ambiguous postAudit replies/*/Status",

		"the type :number":           "likes:time price:time quoted",
		"the type :time":             "at at:number",
		"remove omitempty":           "draft views:number views:string size/Rows:number",
		"remove :number":             "a~1b:number",
		"append /*":                  "replies replies/* scores size",
		"select its elements with *": "replies/0/status replies/status",
		"has no fields or elements":  "status/* at/wall hash/*",
	} {
		for field := range strings.FieldsSeq(fields) {
			var created indexCounter
			err := kv.EnsureIndex[*indexedPost](t.Context(), &created, "posts", "ix", "status", field)
			isRight := err == nil && created == 1
			if remedy != accepted {
				isRight = errors.Is(err, henge.ErrBadParam) && strings.Contains(err.Error(), remedy) && created == 0
			}
			if !isRight {
				t.Errorf("%s: created %d indexes and returned %v, want %q", field, created, err, remedy)
			}
		}
	}
}

// wrappedStore has no method but EnsureIndex, like an application's wrapper for tracing.
type wrappedStore struct{ kv.IndexEnsurer }

// A number needs no type, unless its index exists and is outdated. A program can keep even that one, because ":string" names
// the same definition.
func TestEnsureIndex_ExistingUntypedIndex(t *testing.T) {
	node, c := startNodeAndClient(t)
	must.Get(node.OpenBucket(t.Context(), "posts", henge.BucketSettings{}))(t)
	must.Get(node.CreateIndexAtLevel(t.Context(), "posts", "outdated", formatlevel.TimeLayouts, "likes"))(t)
	must.Get(node.CreateIndexAtLevel(t.Context(), "posts", "outdated-strings", formatlevel.TimeLayouts, "status", "likes:number"))(t)
	must.Get(node.CreateIndexAtLevel(t.Context(), "posts", "existing", formatlevel.CompleteIndexes, "likes"))(t)

	for _, store := range []kv.IndexEnsurer{node, c, wrappedStore{c}} {
		ensure := func(name string, fields ...string) error {
			return kv.EnsureIndex[indexedPost](t.Context(), store, "posts", name, fields...)
		}
		must.Do(t, ensure("new", "likes"))
		must.Do(t, ensure("existing", "likes"))
		must.Do(t, ensure("outdated", "likes:string"))
		must.Do(t, ensure("outdated-strings", "status", "likes:number"))
		wantError(t, ensure("outdated", "likes"), henge.ErrBadParam)
		wantError(t, ensure("outdated", "likes:number"), henge.ErrIndexExists)
	}
}

// EnsureIndex accepts the paths that encoding/json writes for the tag option "embed".
func TestEnsureIndex_EmbedOption(t *testing.T) {
	type address struct{ City string }
	type customer struct {
		Age     int
		Address address           `json:",embed"`
		Labels  map[string]string `json:",embed"`
	}
	type shop struct {
		Address *address `json:",embed"`
	}
	check := func(field string, err error, isValid bool) {
		if (err == nil) != isValid {
			t.Errorf("%s: got %v, want valid: %t", field, err, isValid)
		}
	}

	for field, isValid := range map[string]bool{"City": true, "Address/City": false} {
		check(field, kv.EnsureIndex[shop](t.Context(), new(indexCounter), "b", "ix", field), isValid)
	}
	for field, isValid := range map[string]bool{"City": true, "colour": true, "Age:time": false, "Age:number": true} {
		check(field, kv.EnsureIndex[customer](t.Context(), new(indexCounter), "b", "ix", field), isValid)
	}
}

// A time with omitempty is accepted, and its index warns only once Go has written the year 1 for an open ticket. With omitzero
// or a pointer, an index lists only the closed ticket, and has no warning.
func TestEnsureIndex_UnsetTimes(t *testing.T) {
	//nolint:modernize // the ineffective omitempty is the mistake under test
	type ticket struct {
		Queue    string
		Filled   time.Time  `json:"filled,omitempty"`
		Zero     time.Time  `json:"zero,omitzero"`
		Both     time.Time  `json:"both,omitempty,omitzero"`
		Optional *time.Time `json:"optional,omitempty"`
	}
	ctx := t.Context()
	node, _ := startNodeAndClient(t)
	tickets := kv.JSON[ticket]{Bucket: must.Get(node.OpenBucket(ctx, "tickets", henge.BucketSettings{}))(t)}
	closed := time.Date(2026, 3, 1, 0, 0, 0, 0, time.UTC)
	must.Get(tickets.Create(ctx, "closed", ticket{"q", closed, closed, closed, &closed}))(t)

	must.Do(t, kv.EnsureIndex[ticket](ctx, node, "tickets", "filled", "filled:time"))
	if warning := must.Get(node.Index(ctx, "tickets", "filled"))(t).Warning; warning != "" {
		t.Errorf("all times are set, but the index warns %q", warning)
	}
	must.Get(tickets.Create(ctx, "open", ticket{Queue: "q"}))(t)
	if warning := must.Get(node.Index(ctx, "tickets", "filled"))(t).Warning; !strings.Contains(warning, `"filled" has times in the year 1`) {
		t.Errorf("a time is unset, but the index warns %q", warning)
	}

	for _, name := range []string{"zero", "both", "optional"} {
		must.Do(t, kv.EnsureIndex[ticket](ctx, node, "tickets", name, "Queue", name+":time"))

		var keys []string
		for e, err := range tickets.Scan(ctx, henge.ScanOptions{Query: &henge.Query{Index: name, Equal: []any{"q"}, Before: closed.Add(1)}}) {
			must.Do(t, err)
			keys = append(keys, e.Key)
		}
		if warning := must.Get(node.Index(ctx, "tickets", name))(t).Warning; strings.Join(keys, " ") != "closed" || warning != "" {
			t.Errorf("%s lists %q, and warns %q", name, keys, warning)
		}
	}
}

// An enumeration is written as text, but omitted like a number if it has its first constant.
func TestEnsureIndex_OmittedEnumeration(t *testing.T) {
	type alert struct {
		Omitted  slog.Level  `json:"omitted,omitempty"`
		Zero     slog.Level  `json:"zero,omitzero"`
		Optional *slog.Level `json:"optional,omitempty"`
		Plain    slog.Level  `json:"plain"`
	}
	ctx := t.Context()
	node, _ := startNodeAndClient(t)
	must.Get(node.OpenBucket(ctx, "alerts", henge.BucketSettings{}))(t)

	for _, field := range []string{"omitted", "zero"} {
		wantError(t, kv.EnsureIndex[alert](ctx, node, "alerts", field, field), henge.ErrBadParam)
	}
	for _, field := range []string{"optional", "plain"} {
		must.Do(t, kv.EnsureIndex[alert](ctx, node, "alerts", field, field))
	}
}

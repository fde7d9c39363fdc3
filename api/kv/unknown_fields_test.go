package kv_test

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/must"
)

type oldArticle struct {
	Likes int    `json:"likes,omitempty"`
	Slug  string `json:"slug,omitempty"`
	Links []struct {
		URL string `json:"url"`
	} `json:"links,omitempty"`
}

// An update through JSON or Unique keeps the fields that its type lacks, or fails without a change.
func TestKeepUnknown_Update(t *testing.T) {
	like := func(a *oldArticle) { a.Likes++ }
	const nested = `{"links":[{"url":"a","rel":"b"}]}`
	cases := []struct {
		name, stored string
		change       func(*oldArticle)
		want         string
		wantErr      error
	}{
		{"nothing unknown", `{"likes":1}`, like, `{"likes":2}`, nil},
		{"new fields", `{"pinned":true,"id":9007199254740993,"x":null}`, like, `{"id":9007199254740993,"likes":1,"pinned":true,"x":null}`, nil},
		{"cleared field", `{"likes":1,"pinned":true}`, func(a *oldArticle) { a.Likes = 0 }, `{"pinned":true}`, nil},
		{"other case", `{"LIKES":1,"pinned":true}`, like, `{"likes":2,"pinned":true}`, nil},
		{"new unique value", `{"pinned":true}`, func(a *oldArticle) { a.Slug = "s" }, `{"pinned":true,"slug":"s"}`, nil},
		{"nested and unchanged", nested, like, `{"likes":1,"links":[{"url":"a","rel":"b"}]}`, nil},
		{"nested and removed", nested, func(a *oldArticle) { a.Links = nil }, `{}`, nil},
		{"nested in another case", `{"Links":[{"rel":"b"}]}`, func(a *oldArticle) { a.Links = nil }, `{}`, nil},
		{"nested and changed", nested, func(a *oldArticle) { a.Links[0].URL = "c" }, nested, henge.ErrBadValue},
	}

	withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		ctx := t.Context()
		b := accounts.Records
		plain := kv.JSON[oldArticle]{Bucket: b, KeepUnknown: true}
		unique := kv.Unique[oldArticle]{Records: b, Claims: accounts.Claims, Value: func(a oldArticle) string { return a.Slug }, KeepUnknown: true}
		for _, c := range cases {
			change := func(a oldArticle, _ bool) (oldArticle, error) {
				c.change(&a)
				return a, nil
			}
			must.Get(kv.Put(ctx, b, "JSON", []byte(c.stored), henge.WriteOptions{}))(t)
			must.Get(kv.Put(ctx, b, "Unique", []byte(c.stored), henge.WriteOptions{}))(t)
			_, plainErr := plain.UpdateWith(ctx, "JSON", kv.UpdateOptions{}, change)

			for key, err := range map[string]error{"JSON": plainErr, "Unique": unique.Update(ctx, "Unique", change)} {
				got := must.Get(b.Get(ctx, key, henge.ReadOptions{}))(t).Latest()
				if string(got) != c.want || !errors.Is(err, c.wantErr) {
					t.Errorf("%s through %s: got %s, %v; want %s, %v", c.name, key, got, err, c.want, c.wantErr)
				}
			}
		}
	})
}

// computedArticle writes a field that it does not read.
type computedArticle struct{ Likes int }

func (a computedArticle) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]any{"Likes": a.Likes, "isLiked": a.Likes > 0})
}

type selfDecodingArticle struct{ oldArticle }

func (a *selfDecodingArticle) UnmarshalJSON(data []byte) error {
	return json.Unmarshal(data, &a.oldArticle)
}

// replaceKeepingUnknown stores siblings, replaces them with value, and returns what is then stored.
func replaceKeepingUnknown[T any](t *testing.T, b kv.Bucket, key string, value T, siblings ...string) (string, error) {
	putSiblings(t, b, key, siblings...)
	j := kv.JSON[T]{Bucket: b, KeepUnknown: true, Merge: func(all []T) (T, error) { return all[0], nil }}
	_, err := j.Update(t.Context(), key, func(T) (T, error) { return value, nil })
	return string(must.Get(b.Get(t.Context(), key, henge.ReadOptions{}))(t).Latest()), err
}

// Siblings and unusual types lose no field silently.
func TestKeepUnknown_SiblingsAndTypes(t *testing.T) {
	forEachBucket(t, func(t *testing.T, b kv.Bucket) {
		for want, got := range map[string]string{
			`{"likes":3,"x":1}`:                 must.Get(replaceKeepingUnknown(t, b, "agree", oldArticle{Likes: 3}, `{"x":1}`, `{"x":1,"likes":2}`))(t),
			`{"Likes":0,"isLiked":false,"x":1}`: must.Get(replaceKeepingUnknown(t, b, "computed", computedArticle{}, `{"isLiked":true,"x":1}`))(t),
			`{"a":{"x":1}}`:                     must.Get(replaceKeepingUnknown(t, b, "map", map[string]oldArticle{"a": {}}, `{"a":{"x":1},"A":{"x":2}}`))(t),
			`null`:                              must.Get(replaceKeepingUnknown[*oldArticle](t, b, "nil", nil, `{"x":1}`))(t),
		} {
			if got != want {
				t.Errorf("stored %s, want %s", got, want)
			}
		}

		_, err := replaceKeepingUnknown(t, b, "disagree", oldArticle{}, `{"x":1}`, `{}`)
		wantError(t, err, kv.ErrSiblings)
		_, err = replaceKeepingUnknown(t, b, "list", []oldArticle{{Likes: 1}}, `[{"x":1}]`)
		wantError(t, err, henge.ErrBadValue)
		_, err = replaceKeepingUnknown(t, b, "decoder", selfDecodingArticle{}, `{"x":1}`)
		wantError(t, err, henge.ErrBadParam)
	})
}

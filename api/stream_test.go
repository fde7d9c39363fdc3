package api_test

import (
	"context"
	"fmt"
	"iter"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// endlessNode produces a new value every second for feeds, listings and batches. It changes the settings just before
// the sixth.
type endlessNode struct {
	*fakeNode
	change func(*ring.Settings)

	mu       sync.Mutex // guards produced and the settings
	produced int
}

func (e *endlessNode) Settings() (ring.Settings, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.settings, nil
}

func (e *endlessNode) next(after time.Duration) request.Value {
	time.Sleep(after)
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.produced++; e.produced == 6 {
		e.change(&e.settings)
	}
	value := oneValue()
	value.Siblings[0].Data = fmt.Appendf(nil, "(%d)", e.produced)
	return value
}

func (e *endlessNode) Get(_ context.Context, _, key string, _ request.ReadOptions) (request.Value, error) {
	after, err := time.ParseDuration(key)
	return e.next(after), err
}

func (e *endlessNode) Scan(ctx context.Context, _ string, _ request.ScanOptions) iter.Seq2[request.Entry, error] {
	return func(yield func(request.Entry, error) bool) {
		for ctx.Err() == nil && yield(request.Entry{Key: "k", Value: e.next(time.Second), Cursor: "c"}, nil) {
			continue
		}
	}
}

func (e *endlessNode) Watch(string, request.ChangeOptions) (request.Feed, error) {
	return endlessFeed{e}, nil
}

type endlessFeed struct{ *endlessNode }

func (f endlessFeed) Next(ctx context.Context, _ time.Duration) ([]request.Event, error) {
	return []request.Event{{Key: "k", Value: f.next(time.Second), Cursor: "c"}}, context.Cause(ctx)
}
func (endlessFeed) Cursor() string { return "c" }
func (endlessFeed) Close()         {}

// A streaming response ends when the client loses its right, and includes nothing that was produced later.
func TestStream_EndsWhenRightIsLost(t *testing.T) {
	const b = "/v1/buckets/b/"
	secret, hash := access.NewSecret()
	holder := ring.Token{Name: "t", Hash: hash, Rights: []ring.Grant{{Bucket: "b", Can: []string{"read", "list", "watch"}}}}
	_, other := access.NewSecret()
	var items strings.Builder
	for i := range 20 {
		fmt.Fprintf(&items, "{\"get\":\"%ds\"}\n", i+1)
	}

	for name, change := range map[string]func(*ring.Settings){
		"revoked": func(s *ring.Settings) { *s = s.WithoutToken("t") },
		"expired": func(*ring.Settings) {},
		"rotated": func(s *ring.Settings) {
			*s = s.WithToken(ring.Token{Name: "t", Hash: other, Rights: holder.Rights, Former: hash, FormerExpires: time.Now().UnixMilli()})
		},
		"right removed": func(s *ring.Settings) {
			*s = s.WithToken(ring.Token{Name: "t", Hash: hash, Rights: []ring.Grant{{Bucket: "b", Can: []string{"write"}}}})
		},
		"anonymous access disabled": func(s *ring.Settings) { s.Anonymous = ring.AnonymousNone },
	} {
		for what, way := range map[string][]string{
			"NDJSON feed":       {"GET", b + "changes?values=true", ""},
			"SSE feed":          {"GET", b + "changes?values=true", "", "Accept", wire.EventStream},
			"feed with a limit": {"GET", b + "changes?values=true&limit=1000", ""},
			"a listing":         {"GET", b + "keys?values=true", ""},
			"a batch":           {"POST", b + "batch", items.String()},
		} {
			t.Run(name+", "+what, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					e := &endlessNode{fakeNode: restrictedNode(holder), change: change}
					r := newRequest(way[0], way[1], way[2], append(way[3:], "Authorization", "Bearer "+secret)...)
					switch name {
					case "expired":
						holder := holder
						holder.Expires = time.Now().Add(5500 * time.Millisecond).UnixMilli()
						e.settings = e.settings.WithToken(holder)
					case "anonymous access disabled":
						e.settings.Anonymous = ring.AnonymousAll
						r.Header.Del("Authorization")
					}

					server, err := api.New(api.Options{Keys: e, Admin: e})
					if err != nil {
						t.Fatal(err)
					}

					ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
					defer cancel()
					w := httptest.NewRecorder()
					server.ServeHTTP(w, r.WithContext(ctx))

					if got := w.Body.String(); !strings.Contains(got, `(5)"`) || strings.Contains(got, `(6)"`) || strings.Contains(got, `"complete"`) {
						t.Errorf("status %d, body %s", w.Code, got)
					}
					if ctx.Err() != nil && what != "a batch" { // a batch still runs all its items
						t.Error("the response did not end")
					}
				})
			})
		}
	}
}

package kv_test

import (
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

// wantTTL checks the time that a key has left, to the second. Zero means that it does not expire.
func wantTTL(t *testing.T, b kv.Bucket, key string, want time.Duration) {
	t.Helper()
	var got time.Duration
	if expires := must.Get(b.Get(t.Context(), key, henge.ReadOptions{}))(t).Siblings[0].Expires; !expires.IsZero() {
		got = time.Until(expires).Round(time.Second)
	}
	if got != want {
		t.Errorf("%s has the TTL %v, want %v", key, got, want)
	}
}

// Two updates are ten seconds apart. The first stores a zero, which the second can tell from an absent key.
func TestUpdateWith_TTL(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		for key, tc := range map[string]struct {
			options kv.UpdateOptions
			want    [2]time.Duration
		}{
			"none":      {},
			"initial":   {kv.UpdateOptions{InitialTTL: time.Minute}, [2]time.Duration{time.Minute, 50 * time.Second}},
			"sliding":   {kv.UpdateOptions{TTL: time.Minute}, [2]time.Duration{time.Minute, time.Minute}},
			"permanent": {kv.UpdateOptions{InitialTTL: time.Minute, TTL: henge.NoTTL}, [2]time.Duration{time.Minute, 0}},
		} {
			for i, want := range tc.want {
				must.Get(kv.JSON[int]{Bucket: b}.UpdateWith(t.Context(), key, tc.options, func(_ int, exists bool) (int, error) {
					if exists != (i > 0) {
						t.Errorf("%s: exists is %v in update %d", key, exists, i)
					}
					return 0, nil
				}))(t)
				wantTTL(t, b, key, want)
				time.Sleep(10 * time.Second)
			}
		}
	})
}

func TestCompareAndSwapWith_Options(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		counts := kv.JSON[int]{Bucket: b}
		created := must.Get(counts.CreateWith(t.Context(), "k", 1, henge.WriteOptions{TTL: time.Minute}))(t)
		wantTTL(t, b, "k", time.Minute)

		for _, o := range []henge.WriteOptions{{IfMatch: "*"}, {IfNoneMatch: "a"}, {Context: created.Context}, {Strict: henge.Off}} {
			_, err := counts.CompareAndSwapWith(t.Context(), "k", created.ETag, 2, o)
			wantError(t, err, henge.ErrBadParam)
		}
		must.Get(counts.CompareAndSwapWith(t.Context(), "k", created.ETag, 2, henge.WriteOptions{TTL: 30 * time.Second}))(t)
		wantTTL(t, b, "k", 30*time.Second)

		time.Sleep(31 * time.Second)
		must.Get(kv.CreateWith(t.Context(), b, "k", nil, henge.WriteOptions{TTL: time.Minute}))(t)
		wantTTL(t, b, "k", time.Minute)
	})
}

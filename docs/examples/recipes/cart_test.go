//go:build long

package recipes

import (
	"errors"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/formatlevel"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
)

var tea = Line{Item: "tea", Quantity: 1}

func wantLines(t *testing.T, carts *henge.Bucket, want ...string) {
	t.Helper()
	if got := slices.Sorted(maps.Keys(cartLines(t, carts, "alice"))); !slices.Equal(got, want) {
		t.Errorf("the cart has the lines %v, want %v", got, want)
	}
}

// Each addition renews the whole cart for the bucket's default TTL, and no update with a short TTL can end it.
func TestCart_ExpiresAfterLastChange(t *testing.T) {
	lab.Test(t, lab.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *lab.Lab) {
		ctx := t.Context()
		for i, n := range l.Nodes() {
			carts := must.Get(openCarts(ctx, n.Process()))(t)
			time.Sleep(time.Second)
			must.Do(t, addToCart(ctx, carts, "alice", string(rune('a'+i)), tea))

			_, err := carts.MergeWith(ctx, "alice", henge.WriteOptions{TTL: 10 * time.Minute}, henge.Set("code", "X"))
			if !errors.Is(err, henge.ErrBadUpdate) {
				t.Errorf("a short TTL through %s: got %v, want ErrBadUpdate", n.Name(), err)
			}

			cart := must.Get(carts.Get(ctx, "alice", henge.ReadOptions{}))(t).Siblings[0]
			if left := time.Until(cart.Expires).Round(time.Second); left != 30*24*time.Hour {
				t.Errorf("after an addition, the cart has %v left, want 30 days", left)
			}
		}
		wantLines(t, firstNode(l).Bucket("carts"), "a", "b", "c")
	})
}

// In a bucket without a default TTL, a cart that is renewed after each addition expires as a whole.
func TestCart_OwnTTL(t *testing.T) {
	const ttl = 4 * time.Second
	withShop(t, func(t *testing.T, node *henge.Node) {
		ctx := t.Context()
		carts := must.Get(node.OpenBucket(ctx, "baskets", henge.BucketSettings{Policy: henge.PolicyMerge}))(t)
		for _, id := range []string{"a", "b", "c"} {
			must.Do(t, addToCart(ctx, carts, "alice", id, tea))
			must.Do(t, renewCart(ctx, carts, "alice", ttl))
			time.Sleep(ttl - time.Second)
		}
		wantLines(t, carts, "a", "b", "c")

		must.Do(t, addToCart(ctx, carts, "alice", "d", tea))
		time.Sleep(time.Second)
		wantLines(t, carts)
	})
}

// A replica that is cut off adds to a cart and reads it, but removes nothing. Its lines are merged after the network has healed.
func TestCart_ReplicaIsCutOff(t *testing.T) {
	lab.Test(t, lab.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *lab.Lab) {
		ctx := t.Context()
		for _, n := range l.Nodes() {
			must.Do(t, createBuckets(ctx, n.Process()))
		}
		cutOff := l.Nodes()[2].Process()
		near, far := firstNode(l).Bucket("carts"), cutOff.Bucket("carts")
		must.Do(t, addToCart(ctx, near, "alice", "a", tea))
		time.Sleep(time.Second)

		l.Net.Split([]string{"n1", "n2"}, []string{"n3"})
		must.Do(t, addToCart(ctx, far, "alice", "b", tea))
		must.Do(t, addToCart(ctx, near, "alice", "c", tea))
		wantLines(t, far, "a", "b")
		wantLines(t, near, "a", "c")

		if _, err := far.MergeWith(ctx, "alice", henge.WriteOptions{W: 1}, henge.Drop("lines/a")); !errors.Is(err, henge.ErrQuorum) {
			t.Errorf("removal: got %v, want ErrQuorum", err)
		}

		// This replica has missed Bob's cart, and must not report an empty order.
		must.Do(t, addToCart(ctx, near, "bob", "a", tea))
		for _, user := range []string{"alice", "bob"} {
			if err := checkOut(ctx, far, cutOff.Bucket("sales"), user, "order"); !errors.Is(err, henge.ErrQuorum) {
				t.Errorf("checkout of %s: got %v, want ErrQuorum", user, err)
			}
		}

		l.Net.Heal()
		must.Do(t, l.Recover(ctx))
		l.Drain(ctx)
		wantLines(t, near, "a", "b", "c")
		wantLines(t, far, "a", "b", "c")
	})
}

// Until the format level rises, a bucket gets the scope that the previous release gave it. A program that names no scope opens
// the buckets of every scope before and after that, and changes none.
func TestCart_ScopesAcrossUpgrade(t *testing.T) {
	lab.Test(t, lab.Options{Nodes: 3, Seed: 1, HoldLevel: formatlevel.AutomaticTTLScope - 1}, func(t *testing.T, l *lab.Lab) {
		ctx, node := t.Context(), firstNode(l)
		plain := henge.BucketSettings{Policy: henge.PolicyMerge}
		expiring := henge.BucketSettings{Policy: henge.PolicyMerge, TTL: time.Hour}
		wantScope := func(name string, settings henge.BucketSettings, want string) {
			t.Helper()
			must.Get(node.OpenBucket(ctx, name, settings))(t)
			if got := must.Get(node.EnsureBucket(ctx, name, settings.Change()))(t).TTLScope; got != want {
				t.Errorf("bucket %s has the scope %q, want %q", name, got, want)
			}
		}
		openOldBuckets := func() {
			t.Helper()
			wantScope("plain", plain, "")
			wantScope("expiring", expiring, henge.TTLScopeDocument)
			wantScope("visitors", expiring, "")
		}
		listedRecord := func() string {
			for entry, err := range node.Bucket("expiring").Scan(ctx, henge.ScanOptions{Values: true}) {
				must.Do(t, err)
				return string(entry.Value.Siblings[0].FieldExpiry)
			}
			return "no document"
		}

		wantScope("visitors", henge.BucketSettings{Policy: henge.PolicyMerge, TTL: time.Hour, TTLScope: henge.TTLScopeField}, "")
		openOldBuckets()
		must.Do(t, addToCart(ctx, node.Bucket("expiring"), "alice", "a", tea))
		if got := listedRecord(); got != "" {
			t.Errorf("a listing has %s, which the previous release cannot restore", got)
		}
		auto := henge.BucketSettings{Policy: henge.PolicyMerge, TTLScope: henge.TTLScopeAuto}.Change()
		for _, name := range []string{"new", "plain"} {
			if _, err := node.EnsureBucket(ctx, name, auto); !errors.Is(err, henge.ErrLevel) {
				t.Errorf("scope auto for bucket %s: got %v, want ErrLevel", name, err)
			}
		}

		must.Do(t, node.FinalizeUpgrade(ctx))
		time.Sleep(5 * time.Second)
		openOldBuckets()
		if got, want := listedRecord(), `[{"path":"","scope":"document"}]`; got != want {
			t.Errorf("a listing has %s, want %s", got, want)
		}
		wantScope("new", plain, henge.TTLScopeAuto)
		wantScope("new-expiring", expiring, henge.TTLScopeAuto)

		// An old bucket moves by request, or with its first default TTL.
		must.Get(node.SetBucket(ctx, "expiring", auto))(t)
		wantScope("expiring", expiring, henge.TTLScopeAuto)
		must.Get(node.EnsureBucket(ctx, "plain", expiring.Change()))(t)
		wantScope("plain", expiring, henge.TTLScopeAuto)
	})
}

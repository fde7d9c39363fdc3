package kv_test

import (
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
)

func TestHolder_Lifecycle(t *testing.T) {
	withLockNode(t, func(t *testing.T, _ *henge.Node, b kv.Bucket) {
		expect := func(name string, token int64) {
			t.Helper()
			holder, isHeld, err := kv.Holder(t.Context(), b, "job")
			if err != nil || isHeld != (name != "") || holder.Name != name || holder.Token != token || holder.Until.After(time.Now()) != isHeld {
				t.Errorf("got %+v, %v, %v; want %q with token %d", holder, isHeld, err, name, token)
			}
		}

		expect("", 0)
		lease := must.Get(kv.TryLock(t.Context(), b, "job", kv.LockOptions{Holder: "web.example.com"}))(t)
		expect("web.example.com", lease.Token())
		must.Do(t, lease.Unlock(t.Context()))
		expect("", 0)

		// These holders never renew. The first is named as in Python and JavaScript, and the others by users of HTTP.
		for stored, name := range map[string]string{"web.0123456789abcdef": "web", "web.example.com": "web.example.com", "0123456789abcdef": "0123456789abcdef"} {
			contender := contenderAhead(b, 0)
			contender.Holder = stored
			expect(name, must.Get(contender.Acquire(t.Context()))(t).Token)
			time.Sleep(lockTTL)
			expect("", 0)
		}

		must.Get(b.Put(t.Context(), "cart", []byte("{}"), henge.WriteOptions{}))(t)
		_, _, err := kv.Holder(t.Context(), b, "cart")
		wantError(t, err, henge.ErrNotLock)
	})
}

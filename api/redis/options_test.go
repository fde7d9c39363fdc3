package redis

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/feature/update"
	"github.com/hengedb/henge/replication/request"
)

// The options of SET are consumed in whole, and an accepted expiry is one that the store accepts too.
func FuzzSetOptions(f *testing.F) {
	for _, seed := range []string{"nx EX 10", "PX 1 GET", "EXAT 4102444800", "PXAT 9223372036854775807", "EX -1", "EX 1 PX 1", "KEEPTTL EX", "EX 010"} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, line []byte) {
		args := bytes.Split(line, []byte(" "))
		given, rest := parseOptions(args, "NX XX GET EX PX EXAT PXAT KEEPTTL")
		words := len(rest)
		for name, values := range given {
			if words += 1 + len(values); 1+len(values) != max(1, optionArity[name]) {
				t.Errorf("option %s has the arguments %q", name, values)
			}
		}
		if words > len(args) {
			t.Errorf("parsed %d of %d words", words, len(args))
		}
		op := &operation{name: "SET", State: &update.State{Now: time.UnixMilli(1_800_000_000_000)}}
		expiry, _, err := op.parseExpiryOptions(given)
		if _, isReply := errors.AsType[replyError](err); err != nil && !isReply {
			t.Errorf("%v is not a Redis error", err)
		}

		op.Set(nil)
		op.SetExpiry(expiry)
		if op.Value != nil && !op.Value.Expires.IsZero() {
			if ttl := op.Value.Expires.Sub(op.Now); ttl <= 0 || ttl > request.MaxTTL {
				t.Errorf("the value has the TTL %v", ttl)
			}
		}
	})
}

package document

import (
	"encoding/json"
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/storage/causal"
)

// editWithEffect applies an update at time 1.
func editWithEffect(r *testReplica, effect ExpiryEffect, expiry int64, text string) error {
	u, err := ParseUpdate([]byte(text))
	if err != nil {
		return err
	}

	r.ops++
	write := causal.Write{Op: causal.OpID{byte(r.ops)}, Policy: causal.Merge, Generation: 1}
	w := &Writer{Op: write.Op, Mint: r.nextDot, Now: 1, Expiry: expiry, Effect: effect}
	r.o, err = Edit(r.o, write, w, func(d *Document) error { return d.Apply(u, w) })
	return err
}

// A restore keeps which of the fields' expiries a renewal replaces, even if the target has the same values.
func TestRestore_KeepsRenewableExpiry(t *testing.T) {
	c := newCluster(t, false)
	c.check(editWithEffect(c.replicas[0], SetDocumentExpiry, 100, `{"set":{"owner":1}}`))
	c.check(editWithEffect(c.replicas[0], SetOwnExpiry, 50, `{"set":{"code":1}}`))
	c.check(editWithEffect(c.replicas[1], SetFieldExpiry, 50, `{"set":{"item":1}}`))
	c.send(1, 0)

	source := c.replicas[0].o
	record, err := ExpiryRecord(source, source.Live(1))
	c.check(err)
	restore, err := json.Marshal(Update{Restore: &Snapshot{Document: []byte(c.read(0)), FieldExpiry: record}})
	c.check(err)

	for _, stored := range []string{`{"drop":["code"]}`, `{"set":{"code":1,"item":1}}`} {
		target := newCluster(t, false)
		c.check(editWithEffect(target.replicas[0], SetDocumentExpiry, 10, stored))
		c.check(editWithEffect(target.replicas[0], SetDocumentExpiry, 100, string(restore)))
		c.check(editWithEffect(target.replicas[0], SetDocumentExpiry, 200, `{}`))
		target.expect(150, `{"item":1,"owner":1}`)
	}
}

func TestRestore_RejectsBadScope(t *testing.T) {
	for _, parts := range []string{`{"path":"","scope":"key"}`, `{"path":"","scope":"field"},{"path":"/a","set":1}`} {
		err := editWithEffect(newCluster(t, false).replicas[0], SetFieldExpiry, 0, `{"restore":{"document":{"a":1},"field_expiry":[`+parts+`]}}`)
		if !errors.Is(err, ErrInvalid) {
			t.Errorf("%s: got %v, want ErrInvalid", parts, err)
		}
	}
}

// A field that follows an expired document is visible, although its coordinator's clock dates it before that expiry.
func TestExpiry_FieldFromSlowClock(t *testing.T) {
	c := newCluster(t, false)
	r := c.replicas[0]
	c.check(editWithEffect(r, SetDocumentExpiry, 100, `{"set":{"old":1}}`))

	u, err := ParseUpdate([]byte(`{"set":{"new":1}}`))
	c.check(err)
	w := &Writer{Mint: r.nextDot, Now: 101, Effect: SetFieldExpiry, Grace: testGrace * time.Millisecond}
	r.o, err = Edit(r.o, causal.Write{Policy: causal.Merge, Generation: 1}, w, func(d *Document) error { return d.Apply(u, w) })
	c.check(err)
	c.expect(101, `{"new":1}`)
}

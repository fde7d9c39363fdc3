package document

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/storage/causal"
)

// A usage describes the 200 writes that precede an increment.
type usage struct {
	name          string
	fields, width int           // the writes take turns among the fields, and each replaces width of them
	interval      time.Duration // between two writes
	otherWrites   uint64        // to the partition in that time, which use up dots
	hasTTL        bool          // the document expires as a whole
}

var usages = []usage{
	{name: "no field"},
	{name: "one field", fields: 1, width: 1, interval: 10 * time.Millisecond},
	{name: "one field in a busy partition", fields: 1, width: 1, interval: 10 * time.Minute, otherWrites: 10_000},
	{name: "one field with a TTL", fields: 1, width: 1, interval: time.Minute, otherWrites: 1000, hasTTL: true},
	{name: "ten fields in turn", fields: 10, width: 1, interval: time.Minute, otherWrites: 1000},
	{name: "ten fields at once", fields: 10, width: 10, interval: time.Minute, otherWrites: 1000},
	{name: "200 fields in turn", fields: 200, width: 1, interval: time.Minute, otherWrites: 1000},
}

// usedDocument is a document with the dots and timestamps that a coordinator would give it.
type usedDocument struct {
	usage
	o   *causal.Object
	now time.Time
	dot causal.Dot
}

func newUsedDocument(tb testing.TB, u usage) *usedDocument {
	d := &usedDocument{usage: u, now: time.UnixMilli(1.8e12), dot: causal.Dot{Actor: 1 << 63, Counter: 1e6}}
	for i := 0; u.fields > 0 && i < u.fields+200; i += u.width {
		var edits []string
		for j := i; j < i+u.width; j++ {
			edits = append(edits, fmt.Sprintf(`"f%d":%d`, j%u.fields, j))
		}
		d.update(tb, `{"set":{`+strings.Join(edits, ",")+`}}`)
	}
	return d
}

func (d *usedDocument) update(tb testing.TB, text string) {
	d.now = d.now.Add(max(d.interval, time.Millisecond))
	d.dot.Counter += d.otherWrites
	stamp := causal.StampOf(d.now) - 1
	w := &Writer{Op: causal.NewOpID("", d.dot.ID(), "", nil), Now: d.now.UnixMilli()}
	w.Mint = func() (causal.Dot, causal.Stamp, error) {
		d.dot.Counter++
		stamp++
		return d.dot, stamp, nil
	}
	if d.hasTTL {
		w.ExpiresWhole = true
		w.Expiry = d.now.Add(time.Hour).UnixMilli()
	}

	u, err := ParseUpdate([]byte(text))
	if err != nil {
		tb.Fatal(err)
	}
	write := causal.Write{Op: w.Op, Policy: causal.Merge, Generation: 1, RecordsReplaced: true}
	d.o, err = Edit(d.o, write, w, func(document *Document) error { return document.Apply(u, w) })
	if err != nil {
		tb.Fatal(err)
	}
}

const oneIncrement = `{"inc":{"n":1}}`

// An increment stores and replicates its whole document. However many fields have been replaced, the history and the runs add
// at most a quarter to that.
func TestIncrement_Bytes(t *testing.T) {
	skipUnlessLong(t)
	for _, u := range usages {
		d := newUsedDocument(t, u)
		for increments := 1; increments <= maxOps+1; increments++ {
			d.update(t, oneIncrement)

			before, after := withoutHistory(d.o).EncodedLen(), d.o.EncodedLen()
			if increments == 1 || increments > maxOps {
				t.Logf("%s, %d increments: %d bytes without the history and the runs, and %d (+%d%%) with them", u.name, increments, before, after, 100*after/before-100)
			}
			if after > before+before/4 {
				t.Errorf("%s, %d increments: %d bytes instead of %d", u.name, increments, after, before)
				break
			}
		}
	}
}

// BenchmarkIncrement measures what a coordinator and one replica compute for an increment: both decode the stored document, and
// hash and encode the new one, which the replica also decodes and joins.
func BenchmarkIncrement(b *testing.B) {
	decode := func(raw []byte) *causal.Object {
		o, err := causal.Decode(raw)
		if err != nil {
			b.Fatal(err)
		}
		return o
	}
	store := func(o *causal.Object) []byte {
		o.Digest(nil, "bucket", "key")
		return o.Append(make([]byte, 0, o.EncodedLen()))
	}

	for _, u := range usages[:2] {
		for _, increments := range []int{1, maxOps} {
			b.Run(fmt.Sprintf("%s/%d increments", u.name, increments), func(b *testing.B) {
				d := newUsedDocument(b, u)
				for range increments {
					d.update(b, oneIncrement)
				}

				stored := store(d.o)
				for b.Loop() {
					d.o = decode(stored)
					d.update(b, oneIncrement)
					store(causal.Join(decode(stored), decode(store(d.o))))
				}
			})
		}
	}
}

package write_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// These tests check on whole nodes that a put with a context writes what its client has changed, and nothing else.

// storedDocument is a key of a merge bucket, with the node that its clients use.
type storedDocument struct {
	t    *testing.T
	node *nodetest.Node
	key  storage.Key
}

func runWithDocument(t *testing.T, f func(t *testing.T, d storedDocument)) {
	t.Helper()
	nodetest.RunWithBucket(t, ring.PolicyMerge, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		f(t, storedDocument{t, p[1], key})
	})
}

func (d storedDocument) update(texts ...string) {
	d.t.Helper()
	for _, text := range texts {
		must.Do(d.t, d.node.MergeUpdate(d.t, d.key, text, request.WriteOptions{}))
	}
}

func (d storedDocument) read() request.Context {
	d.t.Helper()
	return readContext(d.t, d.node, d.key).Context
}

func (d storedDocument) tryPut(value string, context request.Context) (request.Receipt, error) {
	return d.node.Put(d.t.Context(), d.key.Bucket, d.key.Key, []byte(value), request.WriteOptions{Context: context})
}

// save puts a value, and expects the given document afterwards. It returns the receipt's context, and checks that the receipt has
// the document's ETag if and only if that is the value.
func (d storedDocument) save(value string, context request.Context, want string) request.Context {
	d.t.Helper()
	receipt := must.Get(d.tryPut(value, context))(d.t)
	stored := must.Get(d.node.Get(d.t.Context(), d.key.Bucket, d.key.Key, request.ReadOptions{}))(d.t)
	if got := string(stored.Latest()); got != want {
		d.t.Fatalf("after a put of %s, the document is %s, want %s", value, got, want)
	}

	wantETag := ""
	if want == value {
		wantETag = stored.ETag
	}
	if receipt.ETag != wantETag || receipt.Context == "" {
		d.t.Fatalf("a put of %s has the ETag %q and the context %q; want the ETag %q and a context", value, receipt.ETag, receipt.Context, wantETag)
	}
	return receipt.Context
}

func (d storedDocument) expectRejected(value string, context request.Context) {
	d.t.Helper()
	if _, err := d.tryPut(value, context); !errors.Is(err, request.ErrPrecondition) || request.OutcomeOf(err) != request.None {
		d.t.Errorf("a put of %s returned %v", value, err)
	}
}

// fieldsUpdate returns an update that sets or increments the fields page000, page001 and so on.
func fieldsUpdate(verb string, count int) string {
	var fields []string
	for i := range count {
		fields = append(fields, fmt.Sprintf(`"page%03d":1`, i))
	}
	return `{"` + verb + `":{` + strings.Join(fields, ",") + `}}`
}

// A client that keeps its first context cannot undo its own put or delete, and is told so.
func TestChanges_UndoWithFirstContext(t *testing.T) {
	const first = `{"public":false,"title":"a"}`
	runWithDocument(t, func(t *testing.T, d storedDocument) {
		putDocument(t, d.node, d.key, first, request.WriteOptions{})
		read := d.read()
		d.save(`{"public":true,"title":"a"}`, read, `{"public":true,"title":"a"}`)
		d.expectRejected(first, read)
		d.save(`{"public":false,"title":"b"}`, read, `{"public":true,"title":"b"}`)

		d.save(first, "", first)
		read = d.read()
		deleted := must.Get(d.node.Delete(t.Context(), d.key.Bucket, d.key.Key, request.WriteOptions{Context: read}))(t)
		d.expectRejected(first, read)
		d.save(first, deleted.Context, first)
	})
}

// A client that follows its receipts undoes a value, a removed element and a new field, while another client counts views.
func TestChanges_UndoWithReceipts(t *testing.T) {
	runWithDocument(t, func(_ *testing.T, d storedDocument) {
		d.update(`{"set":{"public":false},"add":{"tags":["x","y"]}}`)
		context := d.read()
		for i, fields := range []string{
			`"public":true,"tags":["x","y"]`, `"public":false,"tags":["x","y"]`,
			`"public":false,"tags":["y"]`, `"public":false,"tags":["x","y"]`,
			`"note":"n","public":false,"tags":["x","y"]`, `"public":false,"tags":["x","y"]`,
			`"public":false,"tags":["x","y"]`,
		} {
			d.update(`{"inc":{"views":1}}`)
			context = d.save("{"+fields+"}", context, fmt.Sprintf(`{%s,"views":%d}`, fields, i+1))
		}
	})
}

// An update or a delete with a receipt's context removes what its client has read or put, and nothing else.
func TestChanges_RemovalsWithReceipt(t *testing.T) {
	runWithDocument(t, func(t *testing.T, d storedDocument) {
		absent := d.node.MustMiss(t, d.key.Bucket, d.key.Key)
		d.update(`{"set":{"z":1}}`)
		o := request.WriteOptions{Context: d.save(`{"a":1,"b":1}`, absent, `{"a":1,"b":1,"z":1}`)}

		must.Do(t, d.node.MergeUpdate(t, d.key, `{"drop":["a","z"]}`, o))
		d.node.ExpectValues(t, d.key, `{"b":1,"z":1}`)
		must.Get(d.node.Delete(t.Context(), d.key.Bucket, d.key.Key, o))(t)
		d.node.ExpectValues(t, d.key, `{"z":1}`)
	})
}

// The retry of a put without a context cannot tell which fields the first attempt has left in place. Its receipt's context
// serves for other fields, and rejects a write that would have to remove those.
func TestChanges_ReceiptOfRetry(t *testing.T) {
	runWithDocument(t, func(t *testing.T, d storedDocument) {
		d.update(`{"set":{"a":1}}`)
		o := request.WriteOptions{OpID: "put"}
		putDocument(t, d.node, d.key, `{"a":1,"b":1}`, o)
		if retry := putDocument(t, d.node, d.key, `{"a":1,"b":1}`, o); retry.ETag == "" {
			t.Error("the retry has no ETag, although the document is unchanged")
		}

		d.update(`{"set":{"z":1}}`)
		retry := putDocument(t, d.node, d.key, `{"a":1,"b":1}`, o)
		if retry.ETag != "" {
			t.Error("the retry has an ETag, although the document has changed")
		}
		context := d.save(`{"a":1,"c":1}`, retry.Context, `{"a":1,"c":1,"z":1}`)
		d.expectRejected(`{"c":1}`, context)

		o = request.WriteOptions{Context: context}
		_, deleteErr := d.node.Delete(t.Context(), d.key.Bucket, d.key.Key, o)
		for _, err := range []error{deleteErr, d.node.MergeUpdate(t, d.key, `{"drop":["a"]}`, o)} {
			if !errors.Is(err, request.ErrPrecondition) {
				t.Errorf("a removal returned %v", err)
			}
		}
	})
}

// A field that the client has left alone does not make its put fail, however often others write it, and keeps their value.
func TestChanges_BusyField(t *testing.T) {
	const first = `{"set":{"code":"c","seen":0,"title":"a"},"inc":{"views":1},"ttl":{"code":"1s"}}`
	for name, tc := range map[string]struct {
		others []string
		wait   time.Duration
		want   string
	}{
		"increments": {slices.Repeat([]string{`{"inc":{"views":1}}`}, 300), 0, `{"code":"c","seen":0,"title":"b","views":301}`},
		"sets":       {slices.Repeat([]string{`{"set":{"seen":1}}`}, 130), 0, `{"code":"c","seen":1,"title":"b","views":1}`},
		"a reset":    {[]string{`{"inc":{"views":1}}`, `{"set":{"views":0}}`}, 0, `{"code":"c","seen":0,"title":"b","views":0}`},
		"an expiry":  {nil, time.Second, `{"seen":0,"title":"b","views":1}`},
	} {
		t.Run(name, func(t *testing.T) {
			runWithDocument(t, func(_ *testing.T, d storedDocument) {
				d.update(first)
				read := d.read()
				d.update(tc.others...)
				time.Sleep(tc.wait)
				d.save(`{"code":"c","seen":0,"title":"b","views":1}`, read, tc.want)
			})
		})
	}
}

// One update of 200 fields that the client has read does not make its put fail either.
func TestChanges_ManyBusyFields(t *testing.T) {
	runWithDocument(t, func(_ *testing.T, d storedDocument) {
		update := fieldsUpdate("set", 200)
		pages := strings.TrimSuffix(strings.TrimPrefix(update, `{"set":{`), "}}")
		d.update(update)
		read := d.read()

		d.update(strings.ReplaceAll(update, ":1", ":2"))
		d.save("{"+pages+`,"title":"b"}`, read, "{"+strings.ReplaceAll(pages, ":1", ":2")+`,"title":"b"}`)
	})
}

// A client reads an order on one side of a network partition, and puts it on the other. That reverts no later write of the first
// side, and is rejected if it changes a field of which this side lacks the value.
func TestChanges_ClientChangesSides(t *testing.T) {
	inPartition(t, `{"note":"x","state":"new"}`, `{"note":"z","state":"shipped","views":1}`, func(t *testing.T, key storage.Key, one, other *nodetest.Node) {
		a, b := storedDocument{t, one, key}, storedDocument{t, other, key}
		a.update(`{"set":{"line":1,"state":"paid"},"inc":{"views":1}}`)
		read := a.read()
		a.update(`{"drop":["line"],"set":{"state":"shipped"}}`)
		time.Sleep(10 * time.Millisecond)

		b.expectRejected(`{"line":1,"note":"x","state":"lost","views":1}`, read)
		b.expectRejected(`{"line":1,"note":"x","state":"paid","views":0}`, read)
		b.expectRejected(`{"note":"x","state":"paid","views":1}`, read)
		context := b.save(`{"line":1,"note":"y","state":"paid","views":1}`, read, `{"note":"y","state":"new"}`)
		b.save(`{"line":1,"note":"z","state":"paid","views":1}`, context, `{"note":"z","state":"new"}`)
	})
}

// The same holds for a document without a counter, for which a coordinator fetches nothing.
func TestChanges_PutOnOtherSideRevertsNothing(t *testing.T) {
	inPartition(t, `{"state":"new"}`, `{"note":"y","state":"shipped"}`, func(t *testing.T, key storage.Key, one, other *nodetest.Node) {
		a := storedDocument{t, one, key}
		a.update(`{"set":{"line":1,"state":"paid"}}`)
		read := a.read()
		a.update(`{"drop":["line"],"set":{"state":"shipped"}}`)
		time.Sleep(10 * time.Millisecond)
		putDocument(t, other, key, `{"line":1,"note":"y","state":"paid"}`, request.WriteOptions{Context: read})
	})
}

// A delete with a receipt's context fails on a side that lacks its client's put, whose fields would otherwise remain.
func TestChanges_DeleteOnSideWithoutOwnPut(t *testing.T) {
	inPartition(t, `{"a":1}`, `{"a":1,"b":1,"z":1}`, func(t *testing.T, key storage.Key, one, other *nodetest.Node) {
		a := storedDocument{t, one, key}
		read := a.read()
		a.update(`{"set":{"z":1}}`)
		context := a.save(`{"a":1,"b":1}`, read, `{"a":1,"b":1,"z":1}`)
		if _, err := other.Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{Context: context}); !errors.Is(err, request.ErrQuorum) {
			t.Errorf("the delete returned %v", err)
		}
	})
}

// Both sides of a network partition accept edits, read-modify-writes and puts without a context. Two puts with one context
// both succeed, and merge.
func TestChanges_BothSidesAcceptWrites(t *testing.T) {
	const first = `{"a":0,"b":0}`
	const want = `{"a":1,"b":1,"n":2,"update0":1,"update1":1}`
	inPartition(t, first, want, func(t *testing.T, key storage.Key, one, other *nodetest.Node) {
		shared := storedDocument{t, one, key}.read()
		for i, value := range []string{`{"a":1,"b":0}`, `{"a":0,"b":1}`} {
			d := storedDocument{t, []*nodetest.Node{one, other}[i], key}
			d.save(value, shared, value)
			d.update(`{"inc":{"n":1}}`)

			// This is the write of Update.
			read := must.Get(d.node.Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{ForUpdate: true}))(t)
			value = fmt.Sprintf(`%s,"update%d":1}`, strings.TrimSuffix(string(read.Latest()), "}"), i)
			putDocument(t, d.node, key, value, request.WriteOptions{Context: read.Context, IfMatch: read.ETag})
		}
	})

	inPartition(t, first, `{"c":1,"d":1}`, func(t *testing.T, key storage.Key, one, other *nodetest.Node) {
		storedDocument{t, one, key}.save(`{"c":1}`, "", `{"c":1}`)
		storedDocument{t, other, key}.save(`{"d":1}`, "", `{"d":1}`)
	})
}

// The null that Go writes for an empty map hides no line that was added concurrently, and blocks no later put.
func TestChanges_NullHidesNoConcurrentValue(t *testing.T) {
	runWithDocument(t, func(_ *testing.T, d storedDocument) {
		d.update(`{"set":{"note":"x"}}`)
		read := d.read()
		d.update(`{"set":{"lines/a":1},"add":{"tags":["t"]}}`)
		d.save(`{"lines":null,"note":"y","tags":null}`, read, `{"lines":{"a":1},"note":"y","tags":["t"]}`)

		read = d.read()
		d.update(`{"set":{"note":"z"}}`)
		d.save(`{"lines":null,"note":"y","tags":["t"]}`, read, `{"lines":null,"note":"z","tags":["t"]}`)
	})

	inPartition(t, `{"note":"x"}`, `{"lines":{"a":1},"note":"y"}`, func(t *testing.T, key storage.Key, one, other *nodetest.Node) {
		storedDocument{t, one, key}.update(`{"set":{"lines/a":1}}`)
		time.Sleep(10 * time.Millisecond)
		b := storedDocument{t, other, key}
		b.save(`{"lines":null,"note":"y"}`, b.read(), `{"lines":null,"note":"y"}`)
	})
}

// A null that an update sets clears a value that its node has missed.
func TestChanges_SetNullWinsByTime(t *testing.T) {
	inPartition(t, `{"note":"x"}`, `{"note":"x","token":null}`, func(t *testing.T, key storage.Key, one, other *nodetest.Node) {
		storedDocument{t, one, key}.update(`{"set":{"token":"secret"}}`)
		time.Sleep(10 * time.Millisecond)
		storedDocument{t, other, key}.update(`{"set":{"token":null}}`)
	})
}

// A delete with the context of a receipt leaves the fields of others, and they still expire with the document.
func TestChanges_DeleteKeepsExpiryOfRest(t *testing.T) {
	withAutoDocument(t, 3, 0, func(auto autoDocument) {
		t := auto.t
		d := storedDocument{t, auto.nodes[1], auto.key}
		d.update(`{"set":{"a":"p"}}`)
		read := d.read()
		d.update(`{"set":{"b":"x"}}`)
		receipt := must.Get(d.node.Put(t.Context(), d.key.Bucket, d.key.Key, []byte(`{"a":"q"}`), request.WriteOptions{Context: read, TTL: time.Minute}))(t)
		must.Get(d.node.Delete(t.Context(), d.key.Bucket, d.key.Key, request.WriteOptions{Context: receipt.Context}))(t)

		rest := must.Get(d.node.Get(t.Context(), d.key.Bucket, d.key.Key, request.ReadOptions{}))(t)
		if got := string(rest.Latest()); got != `{"b":"x"}` {
			t.Errorf("the delete has left %s", got)
		}
		time.Sleep(time.Minute)
		if _, err := d.node.Get(t.Context(), d.key.Bucket, d.key.Key, request.ReadOptions{}); !request.IsAbsent(err) {
			t.Errorf("a get after the TTL returned %v", err)
		}
	})
}

// putBesideExpiringField checks that a put without a TTL makes no field permanent, although another client has replaced the only
// permanent field of its read.
func putBesideExpiringField(t *testing.T, d storedDocument) {
	d.update(`{"set":{"code":"c","state":"new"},"ttl":{"code":"1m"}}`)
	read := d.read()
	d.update(`{"set":{"state":"paid"}}`)
	must.Get(d.tryPut(`{"code":"c","note":"n","state":"new"}`, read))(t)

	time.Sleep(time.Minute)
	d.node.ExpectValues(t, d.key, `{"note":"n","state":"paid"}`)
}

func TestChanges_ExpiringFieldStillExpires(t *testing.T) { runWithDocument(t, putBesideExpiringField) }

// A put that leaves out a member of a set is the later value, although another put has replaced that member.
func TestChanges_SetThatWasPut(t *testing.T) {
	runWithDocument(t, func(_ *testing.T, d storedDocument) {
		d.update(`{"add":{"s":["u","x"]}}`)
		read := d.read()
		d.save(`{"s":["u","x","w"]}`, d.read(), `{"s":["u","x","w"]}`)
		d.save(`{"s":["u"]}`, read, `{"s":["u"]}`)
	})
}

// A remove with a context leaves an element that was added since its read, but not one that was set with the whole array.
func TestChanges_RemoveOfUnseenElement(t *testing.T) {
	runWithDocument(t, func(t *testing.T, d storedDocument) {
		d.update(`{"set":{"added":["u"],"put":["u"]}}`)
		read := request.WriteOptions{Context: d.read()}
		d.update(`{"set":{"put":["u","x"]},"add":{"added":["x"]}}`)
		must.Do(t, d.node.MergeUpdate(t, d.key, `{"remove":{"added":["x"],"put":["x"]}}`, read))
		d.node.ExpectValues(t, d.key, `{"added":["u","x"],"put":["u"]}`)
	})
}

// A put keeps the TTL of a set's element, which reads then list last. The next put with its receipt does not take that order
// for a change, and so undoes no removal.
func TestChanges_ReorderedSet(t *testing.T) {
	runWithDocument(t, func(_ *testing.T, d storedDocument) {
		d.update(`{"set":{"a":0},"add":{"s":["x"]},"ttl":{"s":"1h"}}`)
		context := d.save(`{"a":0,"s":["x","y"]}`, d.read(), `{"a":0,"s":["y","x"]}`)
		d.update(`{"drop":["s"]}`)
		d.save(`{"a":1,"s":["x","y"]}`, context, `{"a":1}`)
	})
}

// Increments of 500 counters never fill a document. A reset is then rejected sooner, but never inexact.
func TestCounters_IncrementsNeverFillDocument(t *testing.T) {
	must.SkipUnlessLong(t)
	nodetest.Run(t, 1, func(t *testing.T, c *nodetest.Cluster) {
		key, p := c.CreateBucketAndKey(t, ring.PolicyMerge)
		d := storedDocument{t, p[0], key}
		const rounds = causal.MaxListedIncrements
		update := fieldsUpdate("inc", 500)

		d.update(update)
		old := request.WriteOptions{Context: d.read()}
		d.update(slices.Repeat([]string{update}, rounds-11)...)
		recent := request.WriteOptions{Context: d.read()}
		d.update(slices.Repeat([]string{update}, 10)...)

		if err := d.node.MergeUpdate(t, key, `{"set":{"page000":0}}`, old); !errors.Is(err, request.ErrPrecondition) {
			t.Errorf("a reset with the first context returned %v", err)
		}
		must.Do(t, d.node.MergeUpdate(t, key, `{"set":{"page000":0}}`, recent))
		stored := must.Get(d.node.Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{}))(t)
		if want := fmt.Sprintf(`{"page000":10,"page001":%d,`, rounds); !strings.HasPrefix(string(stored.Latest()), want) {
			t.Errorf("the document begins with %.40s, want %s", stored.Latest(), want)
		}
	})
}

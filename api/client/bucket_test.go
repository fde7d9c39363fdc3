package client_test

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
)

type bucket = kv.ExtendedBucket

func TestBucket_SameMethodsAsEmbedded(t *testing.T) {
	methods := func(of reflect.Type) (set []string) {
		for m := range of.Methods() {
			if params := strings.Split(m.Type.String(), ", "); m.Name != "Near" { // Near returns a package-specific type
				set = append(set, m.Name+" "+strings.Join(params[1:], ", "))
			}
		}
		return set
	}
	embedded, remote := methods(reflect.TypeFor[*henge.Bucket]()), methods(reflect.TypeFor[*client.Bucket]())
	if diff := cmp.Diff(embedded, remote); diff != "" {
		t.Errorf("the embedded bucket (-) and the client's (+) differ:\n%s", diff)
	}
}

// Embedded and client buckets behave identically. Each case uses a fresh node.
func TestBucket_Conformance(t *testing.T) {
	for behaviour, check := range map[string]func(*testing.T, bucket){
		"put and get":                       testPutAndGet,
		"blind put overwrites":              testBlindPut,
		"concurrent writes create siblings": testSiblings,
		"not found has a context":           testNotFound,
		"conditional writes":                testPreconditions,
		"invalid contexts":                  testInvalidContexts,
		"operation IDs deduplicate":         testOperationIDs,
		"scan returns every key once":       testScan,
		"expiry round trip":                 testExpiry,
		"concurrent updates":                testConcurrentUpdates,
		"invalid input":                     testInvalidInput,
		"NoValue omits the data":            testNoValue,
		"canceled context":                  testCanceledContext,
		"context errors are wrapped":        testContextErrors,
		"Return option":                     testReturnValue,
		"invalid bucket names":              testInvalidBucketNames,
		"missing bucket":                    testMissingBucket,
		"batch results":                     testBatchResults,
	} {
		t.Run(behaviour, func(t *testing.T) {
			t.Run("embedded", inBubble(func(t *testing.T) { check(t, openNode(t).Bucket("b")) }))
			t.Run("over HTTP", inBubble(func(t *testing.T) { check(t, dialInBubble(t, openNode(t).Handler()).Bucket("b")) }))
		})
	}
}

func mustPut(t *testing.T, b bucket, key, value string, o henge.WriteOptions) henge.Receipt {
	t.Helper()
	receipt, err := b.Put(t.Context(), key, []byte(value), o)
	if err != nil {
		t.Fatalf("put %q: %v", key, err)
	}
	return receipt
}

// sortedValues returns a key's sibling values in sorted order, and the read's result.
func sortedValues(t *testing.T, b bucket, key string) (all []string, seen henge.Value) {
	t.Helper()
	seen, err := b.Get(t.Context(), key, henge.ReadOptions{})
	if err != nil && !errors.Is(err, henge.ErrNotFound) {
		t.Fatal(err)
	}
	for _, s := range seen.Siblings {
		all = append(all, string(s.Data))
	}
	slices.Sort(all)
	return all, seen
}

func testPutAndGet(t *testing.T, b bucket) {
	for _, key := range []string{"k", "a/b", "a//b", "\x00\xff", "?r=1&x", "a/../b", strings.Repeat("\xfe", 1024)} {
		receipt := mustPut(t, b, key, "v\x00", henge.WriteOptions{ContentType: "text/x", Meta: map[string]string{"owner": "Ann"}, OpID: "op" + fmt.Sprint(len(key))})
		want := henge.Receipt{Replicas: 1, Need: 1, Acks: 1, Primary: 1, Durable: 1, Created: true, Siblings: 1, OpID: receipt.OpID}
		if diff := cmp.Diff(want, receipt, cmpopts.IgnoreFields(henge.Receipt{}, "Context", "ETag", "Results")); diff != "" {
			t.Errorf("receipt (-want +got):\n%s", diff)
		}
		_, got := sortedValues(t, b, key)
		s := got.Siblings[0]
		if string(s.Data) != "v\x00" || s.Size != 2 || s.ContentType != "text/x" || s.Meta["owner"] != "Ann" || s.ID == "" || s.Modified.IsZero() {
			t.Errorf("key %q: %+v", key, s)
		}
		if got.ETag != receipt.ETag || got.Context != receipt.Context || got.Answers.Got != 1 || got.Answers.Primary != 1 || got.Answers.Need != 1 {
			t.Errorf("key %q: %+v after receipt %+v", key, got, receipt)
		}
	}
	if all, _ := sortedValues(t, b, "never"); len(all) != 0 {
		t.Errorf("an unwritten key has values %q", all)
	}
	mustPut(t, b, "empty", "", henge.WriteOptions{})
	if _, got := sortedValues(t, b, "empty"); len(got.Siblings) != 1 || len(got.Siblings[0].Data) != 0 {
		t.Errorf("an empty value: %+v", got)
	}
}

func testExpiry(t *testing.T, b bucket) {
	in := time.Now().Add(time.Hour)
	for name, o := range map[string]henge.WriteOptions{
		"never": {}, "explicit NoTTL": {TTL: henge.NoTTL}, "a TTL": {TTL: time.Hour}, "a time": {ExpiresAt: in}, "returned": {ExpiresAt: in, Return: true},
	} {
		receipt := mustPut(t, b, name, "v", o)
		got, err := b.Get(t.Context(), name, henge.ReadOptions{})
		head, herr := b.Get(t.Context(), name, henge.ReadOptions{NoValue: true})
		if err != nil || herr != nil {
			t.Fatal(err, herr)
		}
		at := got.Siblings[0].Expires // by the node's clock, which can be up to 10s ahead after a start
		if o.TTL <= 0 && o.ExpiresAt.IsZero() && !at.IsZero() || o.TTL > 0 && (at.Before(in.Truncate(time.Millisecond)) || at.After(time.Now().Add(time.Hour+15*time.Second))) ||
			!o.ExpiresAt.IsZero() && !at.Equal(in.Truncate(time.Millisecond)) {
			t.Errorf("%s: expires at %v", name, at)
		}
		if !head.Siblings[0].Expires.Equal(at) || o.Return && !receipt.Value.Siblings[0].Expires.Equal(at) {
			t.Errorf("%s: HEAD returned %v, the receipt %+v, GET %v", name, head.Siblings[0].Expires, receipt.Value, at)
		}
		for e, err := range b.Scan(t.Context(), henge.ScanOptions{Values: true}) {
			if err != nil || e.Key == name && !e.Value.Siblings[0].Expires.Equal(at) {
				t.Errorf("%s: scan returned %+v, %v", name, e, err)
			}
		}
	}
	for name, o := range map[string]henge.WriteOptions{
		"a TTL under a second": {TTL: time.Millisecond}, "a negative TTL": {TTL: -time.Hour}, "a TTL over 100 years": {TTL: 1<<63 - 1},
		"both": {TTL: time.Hour, ExpiresAt: in}, "a time that has passed": {ExpiresAt: time.Now().Add(-time.Second)},
		"a time before 1970": {ExpiresAt: time.Unix(-1, 0)}, "a time too far ahead": {ExpiresAt: in.AddDate(101, 0, 0)},
	} {
		if _, err := b.Put(t.Context(), "bad", nil, o); !errors.Is(err, henge.ErrBadValue) || henge.OutcomeOf(err) != henge.None {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := b.Delete(t.Context(), "bad", henge.WriteOptions{TTL: time.Hour}); !errors.Is(err, henge.ErrBadValue) {
		t.Errorf("delete with a TTL: %v", err)
	}
}

func testBlindPut(t *testing.T, b bucket) {
	mustPut(t, b, "k", "1", henge.WriteOptions{})
	mustPut(t, b, "k", "2", henge.WriteOptions{})
	if all, _ := sortedValues(t, b, "k"); !slices.Equal(all, []string{"2"}) {
		t.Errorf("values %q", all)
	}
}

func testSiblings(t *testing.T, b bucket) {
	first := mustPut(t, b, "k", "1", henge.WriteOptions{})
	mustPut(t, b, "k", "2", henge.WriteOptions{Context: first.Context, Meta: map[string]string{"m": "x"}})
	receipt := mustPut(t, b, "k", "3\xff", henge.WriteOptions{Context: first.Context})
	all, seen := sortedValues(t, b, "k")
	if !slices.Equal(all, []string{"2", "3\xff"}) || receipt.Siblings != 2 || receipt.Context != "" || receipt.ETag != "" || seen.ETag == "" {
		t.Fatalf("values %q after the receipt %+v", all, receipt)
	}
	if _, ok := seen.Bytes(); ok {
		t.Error("Bytes reports a single value for two siblings")
	}
	for _, s := range seen.Siblings {
		if want := string(s.Data) == "2"; (s.Meta["m"] == "x") != want || s.ID == "" || s.Modified.IsZero() {
			t.Errorf("sibling %+v", s)
		}
	}
	if o, err := b.Get(t.Context(), "k", henge.ReadOptions{NoValue: true}); err != nil || len(o.Siblings) != 2 || o.Siblings[0].Data != nil {
		t.Errorf("NoValue read of siblings: %+v, %v", o, err)
	}
	mustPut(t, b, "k", "merged", henge.WriteOptions{Context: seen.Context})
	if all, _ := sortedValues(t, b, "k"); !slices.Equal(all, []string{"merged"}) {
		t.Errorf("after the merge: %q", all)
	}
}

func testNotFound(t *testing.T, b bucket) {
	never, err := b.Get(t.Context(), "k", henge.ReadOptions{})
	if !errors.Is(err, henge.ErrNotFound) || never.Context == "" || never.Answers.Got != 1 {
		t.Errorf("get of a missing key: %+v, %v", never, err)
	}
	head, err := b.Get(t.Context(), "k", henge.ReadOptions{NoValue: true})
	if !errors.Is(err, henge.ErrNotFound) || head.Context != never.Context {
		t.Errorf("HEAD of a missing key: %+v, %v", head, err)
	}
	mustPut(t, b, "k", "1", henge.WriteOptions{Context: never.Context})
	mustPut(t, b, "k", "2", henge.WriteOptions{Context: never.Context})
	all, both := sortedValues(t, b, "k")
	if !slices.Equal(all, []string{"1", "2"}) {
		t.Errorf("two puts with the not-found context left %q", all)
	}
	if _, err := b.Delete(t.Context(), "k", henge.WriteOptions{Context: both.Context}); err != nil {
		t.Errorf("delete of both: %v", err)
	}
	if _, err := b.Delete(t.Context(), "k", henge.WriteOptions{}); err != nil {
		t.Errorf("delete of a missing key: %v", err)
	}
	mustPut(t, b, "k", "v", henge.WriteOptions{})
	if _, err := b.Delete(t.Context(), "k", henge.WriteOptions{}); err != nil {
		t.Fatal(err)
	}
	gone, err := b.Get(t.Context(), "k", henge.ReadOptions{})
	if !errors.Is(err, henge.ErrNotFound) || gone.Context == "" || henge.OutcomeOf(err) != henge.None {
		t.Errorf("a deleted key: %+v, %v", gone, err)
	}
	mustPut(t, b, "k", "again", henge.WriteOptions{Context: gone.Context})
}

func testPreconditions(t *testing.T, b bucket) {
	put := func(o henge.WriteOptions) error {
		_, err := b.Put(t.Context(), "k", []byte("v"), o)
		return err
	}
	first := mustPut(t, b, "k", "1", henge.WriteOptions{IfNoneMatch: "*"})
	if !first.Created {
		t.Error("Created is false for the first put")
	}
	if err := put(henge.WriteOptions{IfNoneMatch: "*"}); !errors.Is(err, henge.ErrPrecondition) || henge.OutcomeOf(err) != henge.None {
		t.Errorf("If-None-Match: * on an existing key: %v", err)
	}
	if err := put(henge.WriteOptions{IfMatch: first.ETag}); err != nil {
		t.Errorf("If-Match with the current ETag: %v", err)
	}
	if err := put(henge.WriteOptions{IfMatch: first.ETag}); !errors.Is(err, henge.ErrPrecondition) {
		t.Errorf("If-Match with a stale ETag: %v", err)
	}
	if _, err := b.Delete(t.Context(), "k", henge.WriteOptions{IfMatch: first.ETag}); !errors.Is(err, henge.ErrPrecondition) {
		t.Errorf("delete with a stale ETag: %v", err)
	}
}

func testInvalidContexts(t *testing.T, b bucket) {
	other := mustPut(t, b, "other", "v", henge.WriteOptions{}).Context
	for name, context := range map[string]henge.Context{"another key's": other, "cut": other[:len(other)-2], "none": "!"} {
		_, err := b.Put(t.Context(), "k", []byte("v"), henge.WriteOptions{Context: context})
		if !errors.Is(err, henge.ErrBadContext) || henge.OutcomeOf(err) != henge.None {
			t.Errorf("context %q: %v", name, err)
		}
	}
	if all, _ := sortedValues(t, b, "k"); len(all) != 0 {
		t.Errorf("stored %q", all)
	}
}

func testOperationIDs(t *testing.T, b bucket) {
	first := mustPut(t, b, "k", "1", henge.WriteOptions{OpID: "op"})
	mustPut(t, b, "k", "2", henge.WriteOptions{})
	again := mustPut(t, b, "k", "1", henge.WriteOptions{OpID: "op"})
	if all, _ := sortedValues(t, b, "k"); !slices.Equal(all, []string{"2"}) || first.OpID != "op" || again.OpID != "op" {
		t.Errorf("after a retry: %q, %q and %q", all, first.OpID, again.OpID)
	}
	if made := mustPut(t, b, "k", "3", henge.WriteOptions{}).OpID; made == "" {
		t.Error("no operation ID was generated")
	}
}

func testScan(t *testing.T, b bucket) {
	want := map[string]string{}
	for i := range 30 {
		want[fmt.Sprintf("key-%d\xff", i)] = fmt.Sprint(i)
	}
	want["text"] = "\xfe"
	for k, v := range want {
		mustPut(t, b, k, v, henge.WriteOptions{})
	}

	// Stop a scan partway. Values are appended, so that a key that is returned twice shows in the comparison.
	got := map[string]string{}
	cursor := ""
	for e, err := range b.Scan(t.Context(), henge.ScanOptions{Values: true}) {
		if err != nil {
			t.Fatal(err)
		}
		data, _ := e.Value.Bytes()
		got[e.Key] += string(data)
		if len(got) == 11 {
			cursor = e.Cursor
			break
		}
	}

	// Resume it from the cursor.
	for e, err := range b.Scan(t.Context(), henge.ScanOptions{Values: true, Cursor: cursor}) {
		if err != nil {
			t.Fatal(err)
		}
		data, _ := e.Value.Bytes()
		got[e.Key] += string(data)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("resumed scan (-want +got):\n%s", diff)
	}

	// A prefix and a limit select keys, and an invalid cursor is rejected.
	count := func(o henge.ScanOptions) (n int, err error) {
		for _, err = range b.Scan(t.Context(), o) {
			if err != nil {
				return n, err
			}
			n++
		}
		return n, nil
	}
	if n, err := count(henge.ScanOptions{Prefix: "key-1"}); n != 11 || err != nil {
		t.Errorf("%d keys begin with key-1, %v; want 11", n, err)
	}
	if n, err := count(henge.ScanOptions{Limit: 7}); n != 7 || err != nil {
		t.Errorf("%d keys within a limit of 7, %v", n, err)
	}
	if _, err := count(henge.ScanOptions{Cursor: "!"}); !errors.Is(err, henge.ErrBadParam) {
		t.Errorf("invalid cursor: %v", err)
	}
}

func testConcurrentUpdates(t *testing.T, b bucket) {
	var writers sync.WaitGroup
	for i := range 8 {
		writers.Go(func() {
			_, err := b.Update(t.Context(), "k", func(siblings []henge.Sibling) ([]byte, error) {
				items := []string{fmt.Sprint(i)}
				for _, s := range siblings {
					items = append(items, strings.Split(string(s.Data), ",")...)
				}
				slices.Sort(items)
				return []byte(strings.Join(slices.Compact(items), ",")), nil
			})
			if err != nil {
				t.Error(err)
			}
		})
	}
	writers.Wait()
	// Simultaneous writes through different coordinators may leave siblings, so an item is lost only if no sibling has
	// it.
	all, _ := sortedValues(t, b, "k")
	items := strings.Split(strings.Join(all, ","), ",")
	slices.Sort(items)
	if items = slices.Compact(items); !slices.Equal(items, strings.Split("0,1,2,3,4,5,6,7", ",")) {
		t.Errorf("eight updates left %q", all)
	}
	errInjected := errors.New("planted")
	if _, err := b.Update(t.Context(), "k", func([]henge.Sibling) ([]byte, error) { return nil, errInjected }); !errors.Is(err, errInjected) {
		t.Errorf("failing merge: %v", err)
	}
}

func TestRenew_SetsExpiry(t *testing.T) {
	node := openNode(t)
	for name, policy := range map[string]string{"sessions": "lww", "carts": "merge"} {
		if _, err := node.CreateBucket(t.Context(), name, henge.BucketChange{Policy: &policy, TTL: new("1h")}); err != nil {
			t.Fatal(err)
		}
	}
	c := dial(t, node.Handler())
	for name, b := range map[string][2]bucket{
		"embedded": {node.Bucket("sessions"), node.Bucket("carts")}, "client": {c.Bucket("sessions"), c.Bucket("carts")},
	} {
		if _, err := b[0].Renew(t.Context(), name, time.Hour); !errors.Is(err, henge.ErrNotFound) {
			t.Errorf("%s: missing key: %v", name, err)
		}
		if _, err := b[1].Renew(t.Context(), name, time.Hour); !errors.Is(err, henge.ErrPolicy) {
			t.Errorf("%s: merge bucket: %v", name, err)
		}
		if _, err := b[0].Put(t.Context(), name, []byte("v"), henge.WriteOptions{TTL: time.Minute}); err != nil {
			t.Fatal(err)
		}
		for ttl, want := range map[time.Duration]time.Duration{24 * time.Hour: 24 * time.Hour, 0: time.Hour, henge.NoTTL: 0} {
			if _, err := b[0].Renew(t.Context(), name, ttl); err != nil {
				t.Errorf("%s: TTL %v: %v", name, ttl, err)
			}
			value, err := b[0].Get(t.Context(), name, henge.ReadOptions{})
			if err != nil || len(value.Siblings) != 1 || string(value.Siblings[0].Data) != "v" {
				t.Fatalf("%s: %+v, %v", name, value, err)
			}
			expires := value.Siblings[0].Expires
			if want == 0 != expires.IsZero() || want != 0 && time.Until(expires).Round(time.Hour) != want {
				t.Errorf("%s: renewed with TTL %v, expires at %v", name, ttl, expires)
			}
		}
	}
}

// testContextErrors checks that errors match those of package context, and the context's cause.
func testContextErrors(t *testing.T, b bucket) {
	errInjected := errors.New("planted")
	mustPut(t, b, "k", "v", henge.WriteOptions{})

	// Prepare two contexts that have ended.
	late, cancelLate := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancelLate()
	gone, cancel := context.WithCancelCause(t.Context())
	cancel(errInjected)
	<-late.Done()

	// Every kind of call must report why its context has ended.
	for name, tc := range map[string]struct {
		ctx  context.Context
		want []error
	}{
		"past its deadline":     {late, []error{context.DeadlineExceeded}},
		"canceled with a cause": {gone, []error{context.Canceled, errInjected}},
	} {
		for opName, call := range map[string]func(ctx context.Context) error{
			"get":    func(ctx context.Context) error { _, err := b.Get(ctx, "k", henge.ReadOptions{}); return err },
			"put":    func(ctx context.Context) error { _, err := b.Put(ctx, "k", nil, henge.WriteOptions{}); return err },
			"delete": func(ctx context.Context) error { _, err := b.Delete(ctx, "k", henge.WriteOptions{}); return err },
			"update": func(ctx context.Context) error { _, err := b.Update(ctx, "k", joinSiblings); return err },
			"batch": func(ctx context.Context) error {
				return b.Batch(ctx, []henge.Item{{Get: "k"}}, henge.BatchOptions{})[0].Err
			},
			"scan": func(ctx context.Context) error {
				for _, err := range b.Scan(ctx, henge.ScanOptions{}) {
					return err
				}
				return nil
			},
		} {
			err := call(tc.ctx)
			for _, want := range tc.want {
				if !errors.Is(err, want) {
					t.Errorf("%s with a context %s: %v, want it to match %v", opName, name, err, want)
				}
			}
		}
	}
}

func testInvalidInput(t *testing.T, b bucket) {
	put := func(key string, o henge.WriteOptions) error {
		_, err := b.Put(t.Context(), key, []byte("v"), o)
		return err
	}
	get := func(o henge.ReadOptions) error {
		_, err := b.Get(t.Context(), "k", o)
		return err
	}
	_, large := b.Put(t.Context(), "k", make([]byte, 17<<20), henge.WriteOptions{})
	for name, tc := range map[string]struct{ got, want error }{
		"an empty key":            {put("", henge.WriteOptions{}), henge.ErrBadKey},
		"a key of 1025 bytes":     {put(strings.Repeat("x", 1025), henge.WriteOptions{}), henge.ErrBadKey},
		"w above the replicas":    {put("k", henge.WriteOptions{W: 2}), henge.ErrBadParam},
		"negative w":              {put("k", henge.WriteOptions{W: -7}), henge.ErrBadParam},
		"r above the replicas":    {get(henge.ReadOptions{R: 2}), henge.ErrBadParam},
		"a timeout over a minute": {get(henge.ReadOptions{Timeout: time.Hour}), henge.ErrBadParam},
		"a negative timeout": {
			put("k", henge.WriteOptions{Timeout: -1}), henge.ErrBadParam,
		},
		"a timeout of a nanosecond":    {put("k", henge.WriteOptions{Timeout: 1}), henge.ErrBadParam},
		"a context with a line ending": {put("k", henge.WriteOptions{Context: "AAAA\r"}), henge.ErrBadContext},
		"an ETag with a newline":       {put("k", henge.WriteOptions{IfMatch: "a\nb"}), henge.ErrBadValue},
		"an invalid metadata name":     {put("k", henge.WriteOptions{Meta: map[string]string{"x y": "1"}}), henge.ErrBadValue},
		"an invalid metadata value":    {put("k", henge.WriteOptions{Meta: map[string]string{"a": "\n"}}), henge.ErrBadValue},
		"metadata over 8 KiB":          {put("k", henge.WriteOptions{Meta: map[string]string{"a": strings.Repeat("x", 8192)}}), henge.ErrBadValue},
		"an operation ID of 129 bytes": {put("k", henge.WriteOptions{OpID: strings.Repeat("x", 129)}), henge.ErrBadValue},
		"a content type with CRLF":     {put("k", henge.WriteOptions{ContentType: "a\r\nb"}), henge.ErrBadValue},
		"a value of 17 MiB":            {large, henge.ErrTooLarge},
		"a key that is a single dot":   {put(".", henge.WriteOptions{}), henge.ErrBadKey},
	} {
		if !errors.Is(tc.got, tc.want) || tc.want != nil && henge.OutcomeOf(tc.got) != henge.None {
			t.Errorf("%s: %v, outcome %s; want %v", name, tc.got, henge.OutcomeOf(tc.got), tc.want)
		}
	}
	if all, _ := sortedValues(t, b, "k"); len(all) != 0 {
		t.Errorf("stored %q", all)
	}
}

func testInvalidBucketNames(t *testing.T, _ bucket) {
	embedded, remote := openNode(t), dialInBubble(t, openNode(t).Handler())
	for _, name := range []string{"", "B", ".b", "..", "a/b", strings.Repeat("b", 65)} {
		for _, b := range []bucket{embedded.Bucket(name), remote.Bucket(name)} {
			if _, err := b.Get(t.Context(), "k", henge.ReadOptions{}); !errors.Is(err, henge.ErrBadBucket) {
				t.Errorf("get in bucket %q: %v", name, err)
			}
			for _, err := range b.Scan(t.Context(), henge.ScanOptions{}) {
				if !errors.Is(err, henge.ErrBadBucket) {
					t.Errorf("scan of bucket %q: %v", name, err)
				}
			}
		}
	}
}

func testNoValue(t *testing.T, b bucket) {
	mustPut(t, b, "k", "hello", henge.WriteOptions{ContentType: "text/x"})
	value, err := b.Get(t.Context(), "k", henge.ReadOptions{NoValue: true})
	if err != nil || len(value.Siblings) != 1 {
		t.Fatalf("%+v, %v", value, err)
	}
	if s := value.Siblings[0]; s.Data != nil || s.Size != 5 || s.ContentType != "text/x" {
		t.Errorf("sibling %+v", s)
	}
	if _, err := b.Get(t.Context(), "none", henge.ReadOptions{NoValue: true}); !errors.Is(err, henge.ErrNotFound) {
		t.Errorf("missing key: %v", err)
	}
}

func testCanceledContext(t *testing.T, b bucket) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := b.Put(ctx, "k", []byte("v"), henge.WriteOptions{}); err == nil {
		t.Error("a put with a canceled context succeeded")
	}
	for _, err := range b.Scan(ctx, henge.ScanOptions{}) {
		if err == nil {
			t.Error("a scan with a canceled context returned a key")
		}
	}
}

func testReturnValue(t *testing.T, b bucket) {
	first := mustPut(t, b, "k", "1", henge.WriteOptions{Return: true})
	if first.Value == nil || len(first.Value.Siblings) != 1 || string(first.Value.Siblings[0].Data) != "1" {
		t.Fatalf("returned %+v", first.Value)
	}
	mustPut(t, b, "k", "2", henge.WriteOptions{})
	second := mustPut(t, b, "k", "3", henge.WriteOptions{Return: true, Context: first.Context})
	if second.Value == nil || len(second.Value.Siblings) != 2 {
		t.Errorf("returned %+v", second.Value)
	}
	if plain := mustPut(t, b, "k", "4", henge.WriteOptions{}); plain.Value != nil {
		t.Errorf("returned %+v without the Return option", plain.Value)
	}
}

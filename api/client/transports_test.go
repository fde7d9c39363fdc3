package client_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/cookiejar"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/quick"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// keyRequest is a row of the table that both transports must serve alike.
type keyRequest struct {
	op    string // get, put, delete, merge or renew
	key   string
	read  request.ReadOptions
	write request.WriteOptions
	value string

	needsHTTP bool // the client may not frame it
}

// keyResult is what the caller of a keyRequest sees.
type keyResult struct {
	Value      request.Value
	Receipt    request.Receipt
	Error      string
	Problem    problem.Problem
	RetryAfter time.Duration
}

func (q *keyRequest) send(ctx context.Context, b *client.Bucket) (r keyResult) {
	var err error
	switch q.op {
	case "get":
		r.Value, err = b.Get(ctx, q.key, q.read)
	case "put":
		r.Receipt, err = b.Put(ctx, q.key, []byte(q.value), q.write)
	case "delete":
		r.Receipt, err = b.Delete(ctx, q.key, q.write)
	case "merge":
		r.Receipt, err = b.MergeWith(ctx, q.key, q.write, request.Inc("n", 1))
	case "renew":
		r.Receipt, err = b.Renew(ctx, q.key, q.write.TTL)
	}

	r.Error = describeError(err)
	if p, ok := errors.AsType[*problem.Error](err); ok {
		r.RetryAfter = p.RetryAfter
		if !q.read.NoValue { // the response to a HEAD has only the problem's code
			r.Problem = p.Problem
		}
	}
	return r
}

// keyRequests returns requests with every option, valid or not, and for every result of scriptedKeys.
func keyRequests() (all []keyRequest) {
	const traceparent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"
	soon := time.Now().Add(time.Hour + 1234567)
	reads := []request.ReadOptions{
		{R: request.All}, {R: 65}, {R: -3}, {Strict: request.Off}, {Strict: 9}, {Trace: traceparent},
		{ForUpdate: true, UpdateAge: 1}, {ForUpdate: true, UpdateAge: 1 << 62}, {ForUpdate: true, UpdateAge: -1},
	}
	writes := []request.WriteOptions{
		{W: request.Quorum}, {W: 65}, {Strict: request.Off}, {Unsynced: request.Off}, {Unsynced: 9}, {Trace: traceparent},
		{IfMatch: "*"}, {IfNoneMatch: "*"}, {IfNoneMatch: "0123456789abcdef"}, {IfMatch: "*", IfNoneMatch: "0123456789abcdef"},
		{IfMatch: `W/""`}, {IfMatch: "é"}, {IfMatch: `a","b`}, {IfMatch: "*", IfExpires: &soon}, {IfMatch: "*", IfExpires: &time.Time{}},
		{TTL: request.NoTTL}, {ExpiresAt: soon}, {ExpiresAt: time.Unix(1, 0)}, {IfNoneMatch: "*", Backdate: time.Unix(5, 6), Return: true},
		{Meta: map[string]string{"a": " x ", "b_c": "é, +", "d": ""}}, {Meta: map[string]string{}},
	}
	reads = append(reads, withEachOption[request.ReadOptions]()...)
	writes = append(writes, withEachOption[request.WriteOptions]()...)

	for _, o := range writes {
		for _, op := range []string{"put", "merge", "renew", "delete", "put"} {
			all = append(all, keyRequest{op: op, key: "k", write: o, value: `{"v":1}`})
		}
	}
	for _, o := range reads {
		all = append(all, keyRequest{op: "get", key: "k", read: o})
	}

	keys := []string{"a//../b c%2F\x00\xff?#", "siblings", "empty", "large", "missing"}
	for _, row := range problem.Table() {
		keys = append(keys, "fail/"+row.Code)
	}
	for _, key := range append(keys, "fail/with replicas", "fail/unconfirmed miss") {
		all = append(all, keyRequest{op: "get", key: key}, keyRequest{op: "get", key: key, read: request.ReadOptions{NoValue: true}},
			keyRequest{op: "get", key: key, read: request.ReadOptions{ForUpdate: true}}, keyRequest{op: "put", key: key, write: request.WriteOptions{Return: true}})
	}

	return append(all,
		keyRequest{op: "put", key: "k", value: strings.Repeat("v", scriptedMaxValue+1)},
		keyRequest{op: "put", key: "k", write: request.WriteOptions{OpID: " spaced "}, needsHTTP: true},
		keyRequest{op: "put", key: "k", write: request.WriteOptions{ContentType: " a/b"}, needsHTTP: true},
		keyRequest{op: "put", key: "k", write: request.WriteOptions{Backdate: soon.AddDate(9000, 0, 0)}, needsHTTP: true},
		keyRequest{op: "put", key: "k", write: request.WriteOptions{Context: request.Context(strings.Repeat("c", 20<<10))}, needsHTTP: true},
	)
}

// withEachOption returns one set of options for each field, so that a new field is tested at once.
func withEachOption[O any]() (all []O) {
	for field := range reflect.TypeFor[O]().Fields() {
		var o O
		if v := reflect.ValueOf(&o).Elem().FieldByIndex(field.Index); field.Name == "Attempt" {
			v.FieldByName("Delay").SetInt(7) // the client ignores it
		} else {
			changeOption(v)
		}
		all = append(all, o)
	}
	return all
}

// transportCounter counts the requests that reach a node as binary calls, and those for keys that reach it over HTTP.
type transportCounter struct {
	node          http.Handler
	framed, plain atomic.Int64
}

func (c *transportCounter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if strings.Contains(r.URL.Path, "/keys/") {
		c.plain.Add(1)
	}
	c.node.ServeHTTP(w, r)
}

func (c *transportCounter) ServeCall(x *quick.Exchange) {
	c.framed.Add(1)
	client.WithCalls(c.node).ServeCall(x)
}

// transportClient is a client that uses one transport if it can.
type transportClient struct {
	*client.Client
	counter  *transportCounter
	isFramed bool
}

// dialBothTransports returns two clients of a node, the first without frames and the second with them.
func dialBothTransports(t *testing.T, node http.Handler, configure func(*client.Options)) (both [2]transportClient) {
	t.Helper()
	for i := range both {
		c := transportClient{counter: &transportCounter{node: node}, isFramed: i == 1}
		o := serveInMemory(t, c.counter)
		o.Pinned = true
		o.Rand = func() uint64 { return 1 }
		configure(&o)
		if !c.isFramed {
			o.HTTP.Jar = &cookiejar.Jar{}
		}

		c.Client = openClient(t, o)
		c.warmUp(t)
		both[i] = c
	}
	return both
}

// warmUp makes the client learn the cluster time, and open a framed connection if it may.
func (c transportClient) warmUp(t *testing.T) {
	for range 3 {
		_, _ = c.Bucket("b").Delete(t.Context(), "warm-up", request.WriteOptions{}) // opens a connection even if it fails
		synctest.Wait()
	}
}

// send runs a request, and checks that its only attempt has used the expected transport.
func (c transportClient) send(ctx context.Context, t *testing.T, bucket string, q keyRequest) keyResult {
	t.Helper()
	c.counter.framed.Store(0)
	c.counter.plain.Store(0)
	result := q.send(ctx, c.Bucket(bucket))

	framed, plain := c.counter.framed.Load(), c.counter.plain.Load()
	if wantsFrame := c.isFramed && !q.needsHTTP; wantsFrame && framed == 0 && plain > 0 || !wantsFrame && framed > 0 {
		t.Errorf("%.200s: %d binary calls and %d HTTP requests", fmt.Sprintf("%+v", q), framed, plain)
	}
	return result
}

const scriptedMaxValue = 100

// scriptedKeys records its arguments, and chooses its results by the key.
type scriptedKeys struct {
	api.Keys
	calls []scriptedCall
}

type scriptedCall struct {
	Op, Bucket, Key, Value string
	Read                   request.ReadOptions
	Write                  request.WriteOptions
	IsBulk                 bool
}

func (*scriptedKeys) Now() time.Time { return time.Now() }

func (k *scriptedKeys) Get(ctx context.Context, bucket, key string, o request.ReadOptions) (request.Value, error) {
	if len(k.calls) == 0 || k.calls[0].Op != "get" { // over HTTP, a NoValue read of siblings needs a second request
		k.calls = append(k.calls, scriptedCall{Op: "get", Bucket: bucket, Key: key, Read: o, IsBulk: request.IsBulk(ctx)})
	}

	value, err := scriptedValue(key)
	for i := range value.Siblings {
		if o.NoValue {
			value.Siblings[i].Data = nil
		}
	}
	return value, err
}

func scriptedValue(key string) (request.Value, error) {
	sibling := func(data string) request.Sibling {
		return request.Sibling{
			ID: fmt.Sprint(len(data)), ContentType: "a/b", Meta: map[string]string{"a": " x ", "b_c": "é"}, Size: len(data), Data: []byte(data),
			Modified: time.Now().Add(-1234 * time.Millisecond), Expires: time.UnixMilli(1e12 + 1),
		}
	}
	value := request.Value{Context: "context", Answers: request.Answers{Need: 2, Got: 3, Primary: 1}}

	for _, row := range problem.Table() {
		if key == "fail/"+row.Code {
			return value, fmt.Errorf("planted: %w", row.Err)
		}
	}
	switch key {
	case "fail/with replicas":
		return request.Value{}, lostQuorum(request.Unknown)
	case "fail/unconfirmed miss":
		value.Answers.Primary = 0
		return value, request.ErrNoReplica
	case "missing":
		return value, request.ErrNotFound
	case "siblings":
		value.Siblings = []request.Sibling{sibling("one"), sibling(""), sibling(strings.Repeat("x", 200<<10))}
	case "empty":
		value.Siblings = []request.Sibling{sibling("")}
	case "large":
		value.Siblings = []request.Sibling{sibling(strings.Repeat("x", 300<<10))}
	default:
		value.Siblings = []request.Sibling{sibling("value")}
	}
	value.ETag = "etag"
	return value, nil
}

func (k *scriptedKeys) write(ctx context.Context, op, bucket, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	k.calls = append(k.calls, scriptedCall{Op: op, Bucket: bucket, Key: key, Value: string(value), Write: o, IsBulk: request.IsBulk(ctx)})
	stored, err := scriptedValue(key)
	receipt := request.Receipt{Replicas: 6, Need: 5, Acks: 4, Primary: 3, Durable: 2, Hinted: 1, Context: "next", ETag: "new", Created: key == "empty", OpID: o.OpID}
	receipt.Siblings = len(stored.Siblings)
	if o.Return {
		receipt.Value = &stored
	}
	return receipt, err
}

func (k *scriptedKeys) Put(ctx context.Context, bucket, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	return k.write(ctx, "put", bucket, key, value, o)
}

func (k *scriptedKeys) Merge(ctx context.Context, bucket, key string, update []byte, o request.WriteOptions) (request.Receipt, error) {
	return k.write(ctx, "merge", bucket, key, update, o)
}

func (k *scriptedKeys) Delete(ctx context.Context, bucket, key string, o request.WriteOptions) (request.Receipt, error) {
	return k.write(ctx, "delete", bucket, key, nil, o)
}

func (k *scriptedKeys) Renew(ctx context.Context, bucket, key string, o request.WriteOptions) (request.Receipt, error) {
	return k.write(ctx, "renew", bucket, key, nil, o)
}

// scriptedAdmin has what a request for a key needs.
type scriptedAdmin struct {
	api.Admin
	settings ring.Settings
}

func (a scriptedAdmin) Settings() (ring.Settings, error) { return a.settings, nil }
func (scriptedAdmin) Cluster() string                    { return "c" }
func (scriptedAdmin) IsSampling() bool                   { return false }

// Over both transports, each request reaches the coordinator with the same arguments, and its caller gets the same result.
func TestTransports_SameArgumentsAndResults(t *testing.T) {
	reject := func(context.Context, string) error { return request.ErrForbidden }
	for name, tc := range map[string]struct {
		server   api.Options
		settings ring.Settings
		client   client.Options
		deadline time.Duration
		every    int // only every nth request is sent, where the case affects all alike
	}{
		"one attempt":     {client: client.Options{Attempts: 1}, every: 1},
		"with deadlines":  {every: 1, client: client.Options{Attempts: 2}},
		"bulk":            {client: client.Options{Attempts: 1, Bulk: true}, every: 23},
		"default timeout": {client: client.Options{Attempts: 1}, deadline: 20 * time.Second, every: 23},
		"cluster timeout": {client: client.Options{Attempts: 1}, settings: ring.Settings{TimeoutMillis: 7}, deadline: 20 * time.Second, every: 23},
		"wrong cluster":   {client: client.Options{Attempts: 1, Cluster: "other"}, every: 23},
		"rejected client": {client: client.Options{Attempts: 1}, server: api.Options{CheckClient: reject}, every: 23},
		"unknown token":   {client: client.Options{Attempts: 1, Token: "t"}, settings: ring.Settings{Anonymous: ring.AnonymousNone}, every: 23},
	} {
		t.Run(name, inBubble(func(t *testing.T) {
			keys := &scriptedKeys{}
			o := tc.server
			o.Keys, o.Admin = keys, scriptedAdmin{settings: tc.settings}
			o.Rand = func() uint64 { return 1 }
			o.MaxValue = func() int64 { return scriptedMaxValue }
			server := must.Get(api.New(o))(t)
			clients := dialBothTransports(t, server, func(o *client.Options) {
				o.Attempts, o.Bulk, o.Cluster, o.Token = tc.client.Attempts, tc.client.Bulk, tc.client.Cluster, tc.client.Token
			})

			for i, q := range keyRequests() {
				isRetried := tc.client.Attempts > 1 && strings.HasPrefix(q.key, "fail/") // time would pass between the transports
				if i%tc.every != 0 || isRetried {
					continue
				}

				ctx, cancel := t.Context(), func() {}
				if tc.deadline != 0 {
					ctx, cancel = context.WithTimeout(ctx, tc.deadline)
				}
				var results [2]keyResult
				var calls [2][]scriptedCall
				for n, c := range clients {
					if c.isFramed && c.FrameConns() == 0 { // some errors close idle connections
						c.warmUp(t)
					}
					keys.calls = nil
					results[n] = c.send(ctx, t, "b", q)
					calls[n] = keys.calls
				}
				cancel()

				options := cmp.Options{cmpopts.IgnoreUnexported(problem.Problem{}), cmp.Comparer(bytes.Equal)}
				if diff := cmp.Diff(calls[0], calls[1]) + cmp.Diff(results[0], results[1], options); diff != "" {
					t.Errorf("%.300s (-HTTP +frames):\n%s", fmt.Sprintf("%+v", q), diff)
				}
			}
		}))
	}
}

// The same requests have the same effects on real nodes, also for callers that can only read or only write.
func TestTransports_SameResultsOnNode(t *testing.T) {
	for _, tc := range []struct{ policy, rights string }{{"siblings", "read write"}, {"lww", "read write"}, {"merge", "write"}, {"lww", "read"}} {
		t.Run(tc.policy+" "+tc.rights, inBubble(func(t *testing.T) {
			node := openNode(t)
			buckets := []string{"plain", "framed"}
			var grants []ring.Grant
			for _, name := range buckets {
				must.Get(node.CreateBucket(t.Context(), name, henge.BucketChange{Policy: &tc.policy}))(t)
				grants = append(grants, ring.Grant{Bucket: name, Can: strings.Fields(tc.rights)})
			}
			h := node.Handler()
			token := must.Get(adminClient(t, h).CreateToken(t.Context(), "t", client.TokenChange{Rights: grants}))(t)
			clients := dialBothTransports(t, h, func(o *client.Options) { o.Token, o.Rand = token.Secret, nil })

			for _, q := range keyRequests() {
				if strings.HasPrefix(q.key, "fail/") {
					continue
				}
				var got [2]string
				for n, c := range clients {
					r := c.send(t.Context(), t, buckets[n], q)
					got[n] = describeValue(r.Value) + describeWrite(r.Receipt, nil) + r.Error + r.Problem.Field
				}
				if got[0] != got[1] {
					t.Errorf("%.300s\nHTTP:   %s\nframes: %s", fmt.Sprintf("%+v", q), got[0], got[1])
				}
			}
		}))
	}
}

// Over either transport, a write returns the value only to a caller that may read it.
func TestTransports_ReturnNeedsReadRight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := openNode(t).Handler()
		admin := adminClient(t, h)
		for _, rights := range [][]string{{"write"}, {"write", "read"}} {
			change := client.TokenChange{Rights: []ring.Grant{{Bucket: "default", Can: rights}}}
			token := must.Get(admin.CreateToken(t.Context(), strings.Join(rights, "-"), change))(t)
			for _, c := range dialBothTransports(t, h, func(o *client.Options) { o.Token, o.Rand = token.Secret, nil }) {
				r := c.send(t.Context(), t, "default", keyRequest{op: "put", key: "k", write: request.WriteOptions{Return: true}})
				if r.Receipt.Acks == 0 || (r.Receipt.Value != nil) != (len(rights) == 2) {
					t.Errorf("rights %v, framed %v: %+v", rights, c.isFramed, r)
				}
			}
		}
	})
}

// The client reuses the memory of a framed call, which must not change the results of earlier ones.
func TestFrames_ResultsOutliveLaterCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		framed := dialBothTransports(t, openNode(t).Handler(), func(*client.Options) {})[1]
		framed.warmUp(t)

		var puts, gets []keyResult
		for i := range 20 {
			key := fmt.Sprint("key", i)
			put := keyRequest{op: "put", key: key, value: key, write: request.WriteOptions{Return: true}}
			puts = append(puts, framed.send(t.Context(), t, "b", put))
			gets = append(gets, framed.send(t.Context(), t, "b", keyRequest{op: "get", key: key}))
		}

		for i := range puts {
			want := fmt.Sprint("key", i)
			returned, read := puts[i].Receipt.Value, gets[i].Value
			if string(returned.Latest()) != want || string(read.Latest()) != want || read.ETag != returned.ETag {
				t.Errorf("the put of %s has returned %+v, and its get %+v", want, returned, read)
			}
		}
	})
}

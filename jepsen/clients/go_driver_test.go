//go:build linux && long

package clients

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

func startGoDriver(t testing.TB, c config) driver {
	t.Helper()
	options := client.Options{URLs: c.URLs, HTTP: c.http, Token: c.Token, Timeout: time.Duration(c.TimeoutMillis) * time.Millisecond}
	if c.isProxied {
		options.Pinned = true
		options.HTTP = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	}
	if c.CAFile != "" {
		options.Roots = x509.NewCertPool()
		options.Roots.AppendCertsFromPEM([]byte(readFile(t, c.CAFile)))
	}

	cl := must.Get(client.New(options))(t)
	t.Cleanup(func() { must.Do(t, cl.Close()) })
	d := &goDriver{client: cl}
	return func(c command) result { return d.run(t.Context(), c) }
}

// goDriverVariable makes the test binary run serveGoDriver instead of the tests.
const goDriverVariable = "HENGE_GO_DRIVER"

// serveGoDriver is the counterpart of the drivers in testdata, except that it runs one command at a time.
func serveGoDriver(urls []string) error {
	cl, err := client.New(client.Options{URLs: urls})
	if err != nil {
		return err
	}

	d := &goDriver{client: cl}
	commands := json.NewDecoder(os.Stdin)
	for {
		var c command
		if err := commands.Decode(&c); err != nil {
			return err
		}
		r := d.run(context.Background(), c)
		r.ID = c.ID
		if err := json.NewEncoder(os.Stdout).Encode(r); err != nil {
			return err
		}
	}
}

type goDriver struct {
	client *client.Client
	leases sync.Map // by token
}

// run handles the commands that need more than a bucket.
func (d *goDriver) run(ctx context.Context, c command) result {
	b := d.client.Bucket(c.Bucket)
	stored, _ := d.leases.Load(c.Token)
	lease, _ := stored.(*kv.Lease)
	var err error
	switch c.Op {
	case "pid":
		return result{PID: os.Getpid()}
	case "create":
		var settings client.BucketChange
		if err := json.Unmarshal(c.Value, &settings); err != nil {
			return errorResult(err)
		}
		_, err = d.client.CreateBucket(ctx, c.Bucket, settings)
	case "lock":
		return d.keepLease(kv.Lock(ctx, b, string(c.Key), kv.LockOptions{TTL: c.goOptions().TTL}))
	case "try-lock":
		return d.keepLease(kv.TryLock(ctx, b, string(c.Key), kv.LockOptions{TTL: c.goOptions().TTL}))
	case "check":
		if lease.Context().Err() != nil {
			err = context.Cause(lease.Context())
		}
	case "unlock":
		err = lease.Unlock(ctx)
	default:
		return runInGo(ctx, b, c)
	}
	return writeResult(request.Receipt{}, err)
}

func (d *goDriver) keepLease(lease *kv.Lease, err error) result {
	if err != nil {
		return errorResult(err)
	}
	d.leases.Store(lease.Token(), lease)
	return result{Token: lease.Token()}
}

func runInGo(ctx context.Context, b *client.Bucket, c command) result {
	key := string(c.Key)
	options := c.goOptions()
	switch c.Op {
	case "get":
		value, err := b.Get(ctx, key, request.ReadOptions{Strict: options.Strict})
		return readResult(key, value, err)
	case "put":
		return writeResult(b.Put(ctx, key, c.Value, options))
	case "delete":
		return writeResult(b.Delete(ctx, key, options))
	case "renew":
		return writeResult(b.Renew(ctx, key, options.TTL))
	case "patch":
		return writeResult(b.MergeWith(ctx, key, options, request.Encoded(c.Value)))
	case "increment":
		return incrementInGo(ctx, b, key)
	case "remove":
		return writeResult(b.Update(ctx, key, func([]request.Sibling) ([]byte, error) { return nil, request.ErrDelete }))
	case "fence":
		return writeResult(kv.JSON[document]{Bucket: b}.Update(ctx, key, func(d document) (document, error) {
			if d.Count > c.Token {
				return d, request.ErrUnchanged
			}
			return document{Count: c.Token}, nil
		}))
	case "batch":
		return batchInGo(ctx, b, c)
	case "scan":
		return scanInGo(ctx, b, request.ScanOptions{Prefix: key, Values: true, Sorted: true})
	case "query":
		return scanInGo(ctx, b, request.ScanOptions{Query: &request.Query{Index: key, Equal: []any{string(c.Value)}}, Values: true})
	case "watch":
		return watchInGo(ctx, b, key, c.Count)
	}
	panic("unknown operation " + c.Op)
}

func (c command) goOptions() request.WriteOptions {
	o := c.Options
	options := request.WriteOptions{Context: request.Context(o.Context), IfMatch: o.IfMatch, IfNoneMatch: o.IfNoneMatch, Meta: o.Meta}
	options.TTL, _ = time.ParseDuration(o.TTL) // zero if the option is not set
	options.RetryAge, _ = time.ParseDuration(o.RetryAge)
	options.OpID = o.IdempotencyKey
	if c.Strict {
		options.Strict = request.On
	}
	return options
}

func incrementInGo(ctx context.Context, b *client.Bucket, key string) (r result) {
	_, err := kv.JSON[document]{Bucket: b}.Update(ctx, key, func(d document) (document, error) {
		d.Count++
		r.Count = d.Count
		return d, nil
	})
	if err != nil {
		return errorResult(err)
	}
	return r
}

func batchInGo(ctx context.Context, b *client.Bucket, batch command) (r result) {
	var items []request.Item
	for _, c := range batch.Items {
		key := string(c.Key)
		items = append(items, map[string]request.Item{
			"get":    {Get: key},
			"put":    {Put: key, Value: c.Value, Write: c.goOptions()},
			"patch":  {Merge: key, Edits: []request.Edit{request.Encoded(c.Value)}, Write: c.goOptions()},
			"delete": {Delete: key, Write: c.goOptions()},
		}[c.Op])
	}

	for i, item := range b.Batch(ctx, items, request.BatchOptions{Strict: batch.goOptions().Strict}) {
		if key := items[i].Get; key != "" {
			r.Items = append(r.Items, readResult(key, item.Value, item.Err))
		} else {
			r.Items = append(r.Items, writeResult(item.Receipt, item.Err))
		}
	}
	return r
}

func scanInGo(ctx context.Context, b *client.Bucket, o request.ScanOptions) (r result) {
	for entry, err := range b.Scan(ctx, o) {
		if err != nil {
			return errorResult(err)
		}
		r.Items = append(r.Items, readResult(entry.Key, entry.Value, nil))
	}
	return r
}

func watchInGo(ctx context.Context, b *client.Bucket, prefix string, count int) (r result) {
	ctx, cancel := context.WithTimeout(ctx, 2*hangTimeout)
	defer cancel()

	seen := make(map[string]bool)
	for change, err := range b.Changes(ctx, request.ChangeOptions{Since: "start", Prefix: prefix, Values: true}) {
		if err != nil {
			return errorResult(err)
		}
		if change.Key != "" {
			seen[change.Key] = true
			r.Items = append(r.Items, readResult(change.Key, change.Value, nil))
		}
		if len(seen) == count {
			break
		}
	}
	return r
}

func readResult(key string, value request.Value, err error) result {
	if err != nil && !client.IsAbsent(err) {
		return errorResult(err)
	}

	r := result{Key: []byte(key), Context: string(value.Context), ETag: value.ETag}
	for _, s := range value.Siblings {
		r.Siblings = append(r.Siblings, sibling{s.Data, s.Meta, s.Expires})
	}
	return r
}

func writeResult(receipt request.Receipt, err error) result {
	if err != nil {
		return errorResult(err)
	}
	return result{Context: string(receipt.Context), ETag: receipt.ETag}
}

func errorResult(err error) result {
	return result{Error: err.Error(), Code: problem.Of(err).Code, Outcome: fmt.Sprint(request.OutcomeOf(err))}
}

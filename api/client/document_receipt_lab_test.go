//go:build long

package client_test

import (
	"context"
	"errors"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
)

// receiptBucket is what the buckets of a node and of a client have in common.
type receiptBucket interface {
	Put(ctx context.Context, key string, value []byte, o henge.WriteOptions) (henge.Receipt, error)
	Batch(ctx context.Context, items []henge.Item, o henge.BatchOptions) []henge.BatchResult
}

// On every transport, the receipt of a document's put has a context with which its client can undo that put. It has an ETag only
// if the document is what was put.
func TestReceipt_OfDocumentOnEveryTransport(t *testing.T) {
	lab.Test(t, lab.Options{Nodes: 5, Seed: 1}, func(t *testing.T, l *lab.Lab) {
		time.Sleep(5 * time.Second) // until the format level has risen
		node := l.Node("n1").Process()
		must.Get(node.CreateBucket(t.Context(), "pages", henge.BucketChange{Policy: new(henge.PolicyMerge)}))(t)
		time.Sleep(time.Second) // until all nodes know the bucket

		host := l.Net.Host("app")
		transport := &http.Transport{DialContext: func(ctx context.Context, _, address string) (net.Conn, error) { return host.Dial(ctx, address) }}
		defer transport.CloseIdleConnections()
		urls := []string{l.Node("n2").URL()}
		overHTTP := must.Get(client.New(client.Options{URLs: urls, HTTP: &http.Client{Transport: transport}}))(t)
		binary := must.Get(host.NewClient(client.Options{URLs: urls}))(t)
		defer func() { must.Do(t, errors.Join(overHTTP.Close(), binary.Close())) }()

		for name, b := range map[string]receiptBucket{"embedded": node.Bucket("pages"), "HTTP": overHTTP.Bucket("pages"), "binary": binary.Bucket("pages")} {
			checkDocumentReceipts(t, node.Bucket("pages"), name, func(value []byte, o henge.WriteOptions) (henge.Receipt, error) {
				return b.Put(t.Context(), name, value, o)
			})

			key := name + " batch"
			checkDocumentReceipts(t, node.Bucket("pages"), key, func(value []byte, o henge.WriteOptions) (henge.Receipt, error) {
				result := b.Batch(t.Context(), []henge.Item{{Put: key, Value: value, Write: o}}, henge.BatchOptions{})[0]
				return result.Receipt, result.Err
			})
		}
	})
}

func checkDocumentReceipts(t *testing.T, b *henge.Bucket, key string, put func([]byte, henge.WriteOptions) (henge.Receipt, error)) {
	var receipt henge.Receipt
	save := func(value, want string) {
		t.Helper()
		receipt = must.Get(put([]byte(value), henge.WriteOptions{Context: receipt.Context}))(t)
		stored := must.Get(b.Get(t.Context(), key, henge.ReadOptions{}))(t)

		wantETag := ""
		if value == want {
			wantETag = stored.ETag
		}
		if string(stored.Latest()) != want || receipt.ETag != wantETag || receipt.Context == "" {
			t.Fatalf("%s: a put of %s leaves %s, with the ETag %q and the context %q", key, value, stored.Latest(), receipt.ETag, receipt.Context)
		}
	}

	save(`{"public":false}`, `{"public":false}`)
	must.Get(b.Merge(t.Context(), key, henge.Inc("views", 1)))(t)
	save(`{"public":true}`, `{"public":true,"views":1}`)
	save(`{"public":false}`, `{"public":false,"views":1}`)

	must.Get(b.Merge(t.Context(), key, henge.Drop("views")))(t)
	save(`{"public":true}`, `{"public":true}`)
}

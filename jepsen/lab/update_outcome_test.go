package lab_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
	"github.com/hengedb/henge/replication/request"
)

var errSoldOut = errors.New("sold out")

// updateKinds returns each kind of update of a number in stock, with a function that returns result.
func updateKinds(stock, claims kv.Bucket) map[string]func(ctx context.Context, key string, result error) error {
	return map[string]func(context.Context, string, error) error{
		"bytes": func(ctx context.Context, key string, result error) error {
			_, err := kv.Handle{Bucket: stock}.Update(ctx, key, func([]request.Sibling) ([]byte, error) { return []byte("1"), result })
			return err
		},
		"typed": func(ctx context.Context, key string, result error) error {
			_, err := kv.JSON[int]{Bucket: stock}.Update(ctx, key, func(n int) (int, error) { return n, result })
			return err
		},
		"unique": func(ctx context.Context, key string, result error) error {
			unique := kv.Unique[int]{Records: stock, Claims: claims, Value: func(int) string { return "" }}
			return unique.Update(ctx, key, func(n int, _ bool) (int, error) { return n, result })
		},
	}
}

// An update that has sent no write has the outcome None, whether its function, its decoding or its read has failed.
func TestUpdate_UnsentHasOutcomeNone(t *testing.T) {
	lab.Test(t, lab.Options{Nodes: 3}, func(t *testing.T, l *lab.Lab) {
		node := l.Node("n1").Process()
		stock := must.Get(node.OpenBucket(t.Context(), "stock", henge.BucketSettings{Linearizable: true}))(t)
		claims := must.Get(node.OpenBucket(t.Context(), "claims", henge.BucketSettings{Linearizable: true}))(t)
		must.Get(stock.Put(t.Context(), "tea", []byte("0"), henge.WriteOptions{}))(t)
		must.Get(stock.Put(t.Context(), "text", []byte("not JSON"), henge.WriteOptions{}))(t)
		remote := must.Get(l.Net.Host("shop").NewClient(client.Options{URLs: []string{l.Node("n1").URL()}}))(t)
		defer func() { _ = remote.Close() }()

		check := func(key string, result error, except string) {
			t.Helper()
			for via, kinds := range map[string]map[string]func(context.Context, string, error) error{
				"node":   updateKinds(stock, claims),
				"client": updateKinds(remote.Bucket("stock"), remote.Bucket("claims")),
			} {
				delete(kinds, except)
				for kind, update := range kinds {
					err := update(t.Context(), key, result)
					if henge.OutcomeOf(err) != henge.None || result != nil && !errors.Is(err, result) {
						t.Errorf("%s update of %q through the %s: outcome %s of %v", kind, key, via, henge.OutcomeOf(err), err)
					}
				}
			}
		}
		check("tea", errSoldOut, "")
		check("text", nil, "bytes")

		// Before the others are known to be down, a read waits for them and times out.
		l.Net.Split([]string{"n1", "shop"}, []string{"n2", "n3"})
		_, err := kv.JSON[int]{Bucket: node.Bucket("default")}.Update(t.Context(), "tea", func(n int) (int, error) { return n, nil })
		if henge.OutcomeOf(err) != henge.None {
			t.Errorf("update of an ordinary bucket: outcome %s of %v", henge.OutcomeOf(err), err)
		}
		check("tea", nil, "")
	})
}

// The outcome None does not make the error of an update's function, or that of a closed node, worth a retry.
func TestRetry_DoesNotRepeatRefusedUpdate(t *testing.T) {
	node := must.Get(henge.OpenInMemory(t.Context(), henge.Options{}))(t)
	stock := kv.JSON[int]{Bucket: node.Bucket("stock")}
	check := func(want error) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		attempts := 0
		_, err := kv.Retry(ctx, henge.WriteOptions{}, func(henge.WriteOptions) (henge.Receipt, error) {
			attempts++
			if attempts > 1 {
				cancel()
			}
			return stock.Update(ctx, "tea", func(int) (int, error) { return 0, errSoldOut })
		})
		if attempts != 1 || !errors.Is(err, want) || henge.OutcomeOf(err) != henge.None {
			t.Errorf("got %v after %d attempts, want %v after one", err, attempts, want)
		}
	}

	check(errSoldOut)
	must.Do(t, node.Close())
	check(henge.ErrClosed)
}

package client_test

import (
	"cmp"
	"fmt"
	"iter"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/client"
)

// Every option of a call changes its request or makes it fail, except for those that take effect in the client.
func TestRequestOptions_NoneIsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		checkOptions(t, client.ReadOptions{ForUpdate: true}, "", func(b *client.Bucket, o client.ReadOptions) error {
			_, err := b.Get(ctx, "k", o)
			return err
		})
		checkOptions(t, client.WriteOptions{OpID: "fixed"}, "Attempt", func(b *client.Bucket, o client.WriteOptions) error {
			_, err := b.Put(ctx, "k", nil, o)
			return err
		})
		checkOptions(t, client.ChangeOptions{}, "Progress", func(b *client.Bucket, o client.ChangeOptions) error {
			return firstItemError(b.Changes(ctx, o))
		})

		scan := func(b *client.Bucket, o client.ScanOptions) error { return firstItemError(b.Scan(ctx, o)) }
		checkOptions(t, client.ScanOptions{}, "Page", scan)
		checkOptions(t, client.ScanOptions{Query: &client.Query{Index: "ix"}}, "AnyOrder Page", scan)
		checkOptions(t, client.Query{Index: "ix"}, "", func(b *client.Bucket, q client.Query) error {
			return scan(b, client.ScanOptions{Query: &q})
		})
	})
}

// checkOptions changes each field of base in turn. Only the fields in local may leave the first request as it is.
func checkOptions[O any](t *testing.T, base O, local string, call func(*client.Bucket, O) error) {
	t.Helper()
	firstRequest := func(o O) (sent string) {
		c := dialInBubble(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if strings.HasPrefix(r.URL.Path, "/v1/buckets/b/") {
				sent = cmp.Or(sent, fmt.Sprint(r.Method, r.URL.Query(), r.Header))
			}
			w.WriteHeader(http.StatusBadRequest)
		}))
		if call(c.Bucket("b"), o) == nil {
			t.Errorf("%+v: a rejected call has succeeded", o)
		}
		synctest.Wait()
		return sent
	}

	plain := firstRequest(base)
	if again := firstRequest(base); plain == "" || again != plain {
		t.Fatalf("%T: equal calls sent %q and %q", base, plain, again)
	}
	for field := range reflect.TypeFor[O]().Fields() {
		if slices.Contains(strings.Fields(local), field.Name) {
			continue
		}
		o := base
		changeOption(reflect.ValueOf(&o).Elem().FieldByIndex(field.Index))
		if firstRequest(o) == plain {
			t.Errorf("%T.%s is dropped from %s", base, field.Name, plain)
		}
	}
}

func changeOption(v reflect.Value) {
	for _, sample := range []any{"7", 3 * time.Second, time.Now().Add(time.Hour), []any{"7"}, map[string]string{"a": "7"}} {
		if reflect.TypeOf(sample).AssignableTo(v.Type()) {
			v.Set(reflect.ValueOf(sample))
			return
		}
	}

	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(!v.Bool())
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	case reflect.String:
		v.SetString("7")
	default:
		v.Set(reflect.ValueOf(1).Convert(v.Type()))
	}
}

func firstItemError[T any](items iter.Seq2[T, error]) error {
	for _, err := range items {
		return err
	}
	return nil
}

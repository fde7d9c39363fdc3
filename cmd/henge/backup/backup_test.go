package backup_test

import (
	"context"
	"errors"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/cmd/henge/backup"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

func startNode(t *testing.T) (*henge.Node, *client.Client) {
	t.Helper()
	n := must.Get(henge.OpenInMemory(t.Context(), henge.Options{}))(t)
	must.Do(t, n.Ready(t.Context()))
	server := httptest.NewServer(n.Handler())
	c := must.Get(client.New(client.Options{URLs: []string{server.URL}}))(t)
	t.Cleanup(func() {
		must.Do(t, c.Close())
		server.Close()
		must.Do(t, n.Close())
	})
	return n, c
}

// An embedded node and a client extend the same chain, and an embedded backup includes the tokens.
func TestCreate_EmbeddedAndRemote(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	node, c := startNode(t)
	must.Get(c.CreateBucket(ctx, "carts", henge.BucketChange{Changes: new(true)}))(t)
	must.Get(backup.Create(ctx, backup.Remote(c), dir, backup.Options{}))(t)

	must.Get(c.CreateToken(ctx, "app", client.TokenChange{Rights: []ring.Grant{{Bucket: "carts", Can: []string{"read"}}}}))(t)
	must.Get(c.Bucket("carts").Put(ctx, "alice", []byte("apple"), henge.WriteOptions{}))(t)
	if point := must.Get(backup.Create(ctx, backup.Embedded(node), dir, backup.Options{}))(t); !slices.Equal(point.Incremental, []string{"carts"}) {
		t.Errorf("got %+v, want an incremental backup of carts", point)
	}

	_, to := startNode(t)
	must.Do(t, backup.Restore(ctx, backup.Remote(to), dir, backup.RestoreOptions{Tokens: true}))
	must.Get(to.Bucket("carts").Get(ctx, "alice", henge.ReadOptions{}))(t)
	if tokens := must.Get(to.Tokens(ctx))(t); len(tokens) != 1 {
		t.Errorf("restored the tokens %+v, want app", tokens)
	}
}

func TestCreate_Errors(t *testing.T) {
	ctx, dir := t.Context(), t.TempDir()
	node, _ := startNode(t)
	c := backup.Embedded(node)
	must.Get(backup.Create(ctx, c, dir, backup.Options{}))(t)

	create := func(ctx context.Context, dir string, o backup.Options) error {
		_, err := backup.Create(ctx, c, dir, o)
		return err
	}
	for name, err := range map[string]error{
		"a URL":              create(ctx, "s3://backups/shop", backup.Options{}),
		"a negative Keep":    create(ctx, dir, backup.Options{Keep: -1}),
		"As without Buckets": backup.Restore(ctx, c, dir, backup.RestoreOptions{As: "all"}),
		"embedded Tokens":    backup.Restore(ctx, c, dir, backup.RestoreOptions{Tokens: true}),
		"an empty directory": backup.Verify(ctx, t.TempDir()),
	} {
		if err == nil {
			t.Errorf("%s was accepted", name)
		}
	}

	canceled, cancel := context.WithCancel(ctx)
	cancel()
	for _, err := range []error{create(canceled, dir, backup.Options{}), backup.Verify(canceled, dir)} {
		if !errors.Is(err, context.Canceled) {
			t.Errorf("got %v, want context.Canceled", err)
		}
	}

	must.Do(t, os.RemoveAll(filepath.Join(dir, "default")))
	if err := backup.Verify(ctx, dir); !errors.Is(err, backup.ErrDamaged) {
		t.Errorf("got %v, want ErrDamaged", err)
	}
}

package main

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// A disk failure closes Done, so that a program that embeds the node can exit. The command stays up to report it.
func TestServe_StoreFailure(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var isBroken atomic.Bool
		opts := henge.Options{Partitions: 8, Logger: slog.New(slog.DiscardHandler)}
		opts.Seams.FS = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if isBroken.Load() && op.Kind == errorfs.OpFileWrite && strings.HasSuffix(op.Path, ".log") {
				return syscall.EIO
			}
			return nil
		}))
		node := must.Get(henge.Open(t.Context(), "node", opts))(t)
		ctx, stop := context.WithCancel(t.Context())
		served := make(chan error, 1)
		go func() { served <- serveUntilDone(ctx, node, &opts, time.Hour) }()

		// A new node starts a flush. If the disk failed before its end, the store would block its goroutine forever, by design.
		time.Sleep(time.Second)
		isBroken.Store(true)
		bucket := node.Bucket("default")
		if _, err := bucket.Put(ctx, "k", nil, henge.WriteOptions{}); err == nil {
			t.Error("a put succeeded on a failing disk")
		}
		time.Sleep(time.Minute)

		if err := node.Err(); !errors.Is(err, henge.ErrStoreFailed) || !errors.Is(err, syscall.EIO) {
			t.Errorf("the node has stopped with %v, want ErrStoreFailed and its cause", err)
		}
		if _, err := bucket.Get(ctx, "k", henge.ReadOptions{}); request.CodeOf(err) != "store_failed" {
			t.Errorf("get: %v, want the code store_failed", err)
		}
		if len(served) > 0 {
			t.Error("the command has exited")
		}

		stop()
		if err := <-served; !errors.Is(err, syscall.EIO) {
			t.Errorf("the command has ended with %v, want the disk's error", err)
		}
	})
}

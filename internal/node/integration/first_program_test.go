package integration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/replication/rpc/memnet"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/roster"
)

// A single node serves a put as soon as Open returns, with a new directory and with its old one.
func TestOpen_SingleNodeIsReady(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		options := henge.Options{Partitions: 8, Seams: henge.Seams{FS: vfs.NewMem()}}
		for range 3 {
			node := openNode(t, "node", options)

			must.Get(node.Bucket("notes").Put(t.Context(), "a", []byte("x"), henge.WriteOptions{}))(t)
			if status := node.Status(t.Context()); !status.Ready {
				t.Error("the status is not ready")
			}
			must.Do(t, node.Close())
		}
	})
}

// Open returns at once for a node that needs others, because the program may open those afterwards.
func TestOpen_DoesNotWaitForPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		var peers roster.Roster
		open := func(host string, disk vfs.FS, o henge.Options) *henge.Node {
			t.Helper()
			o.Name, o.Partitions = host, 16
			o.RPC, o.Gossip = host+":7421", host+":7422"
			o.Seams = henge.Seams{FS: disk, Network: network.Host(host)}
			o.Seams.Membership = func(self ring.Peer) (replication.Membership, error) { return peers.Join(self), nil }

			began := time.Now()
			node := openNode(t, "node", o)
			if waited := time.Since(began); waited >= time.Second {
				t.Errorf("Open of %s with Join %q and Expect %d waited for %v", host, o.Join, o.Expect, waited)
			}
			return node
		}
		disk := vfs.NewMem()

		// A joining node and a bootstrapping node, each without its peer.
		must.Do(t, open("b", vfs.NewMem(), henge.Options{Join: []string{"a:7422"}}).Close())
		a := open("a", disk, henge.Options{Init: true, Expect: 2})
		b := open("b", vfs.NewMem(), henge.Options{Join: []string{"a:7422"}})
		must.Do(t, errors.Join(a.Ready(t.Context()), b.Ready(t.Context())))

		// A member with the options of a single node that has lost its disk, and is found by its peer.
		must.Do(t, a.Close())
		must.Do(t, open("a", vfs.NewMem(), henge.Options{}).Close())

		// A member with the options of a single node, whose peer is down.
		must.Do(t, b.Close())
		open("a", disk, henge.Options{})
	})
}

// A scan lists keys in byte order, embedded and through the client, unless it opts out or resumes a scan in hash order.
func TestScan_PrefersKeyOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node := openInMemory(t, henge.Options{Partitions: 8})
		var want []string
		var puts []henge.Item
		for i := range 300 {
			want = append(want, fmt.Sprintf("%04d", i))
			puts = append(puts, henge.Item{Put: want[i], Value: []byte("x")})
		}
		for _, result := range node.Bucket("notes").Batch(t.Context(), puts, henge.BatchOptions{}) {
			must.Do(t, result.Err)
		}

		// One deleted key is on the client's first page, and one after it.
		for _, i := range []int{200, 10} {
			must.Get(node.Bucket("notes").Delete(t.Context(), want[i], henge.WriteOptions{}))(t)
			want = slices.Delete(want, i, i+1)
		}

		keysOf := func(entries []henge.Entry) (keys []string) {
			for _, entry := range entries {
				keys = append(keys, entry.Key)
			}
			return keys
		}
		for _, b := range bucketsOf(t, node, "notes") {
			var page henge.ScanPage
			for _, o := range []henge.ScanOptions{{}, {Values: true}, {AnyOrder: true, Sorted: true}, {Page: &page}} {
				if got := keysOf(scanEntries(t, b, o)); !slices.Equal(got, want) {
					t.Errorf("%T, %+v: got %q", b, o, got)
				}
			}
			if page.More || page.Unsorted || page.Skipped != 2 {
				t.Errorf("%T: the page is %+v, want a complete and sorted one that skipped 2 keys", b, page)
			}

			entries := scanEntries(t, b, henge.ScanOptions{AnyOrder: true})
			unsorted := keysOf(entries)
			if slices.IsSorted(unsorted) || !slices.Equal(slices.Sorted(slices.Values(unsorted)), want) {
				t.Fatalf("%T: with AnyOrder, got %q, want all keys in hash order", b, unsorted)
			}

			// Earlier releases returned such cursors for a scan without options.
			if rest := keysOf(scanEntries(t, b, henge.ScanOptions{Cursor: entries[99].Cursor})); !slices.Equal(rest, unsorted[100:]) {
				t.Errorf("%T: after a cursor in hash order, got %q, want %q", b, rest, unsorted[100:])
			}
		}
	})
}

// The error for a scan of a bucket that does not exist says how to create it.
func TestScan_UnknownBucket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, b := range bucketsOf(t, openInMemory(t, henge.Options{Partitions: 8}), "notes") {
			err := scanError(t, b, henge.ScanOptions{})
			if !errors.Is(err, henge.ErrNoBucket) || !strings.Contains(err.Error(), "CreateBucket") {
				t.Errorf("%T: got %v", b, err)
			}
		}
	})
}

// If its context ends while Open waits for a single node, Open returns the node before it is ready. A process that is
// told to stop at that moment can thus shut down cleanly.
func TestOpen_CanceledWhileWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var peers roster.Roster
		options := henge.Options{Partitions: 8, RPC: "a:7421", Gossip: "a:7422", Seams: henge.Seams{FS: vfs.NewMem(), Network: memnet.New().Host("a")}}
		options.Seams.Membership = func(self ring.Peer) (replication.Membership, error) {
			self.Leaving = true // keeps the node from creating a cluster
			time.AfterFunc(time.Second, cancel)
			return peers.Join(self), nil
		}

		began := time.Now()
		node := must.Get(henge.Open(ctx, "node", options))(t)
		if waited, isReady := time.Since(began), node.Status(t.Context()).Ready; waited != time.Second || isReady {
			t.Errorf("Open returned after %v with ready=%t, want a node that is not ready after 1s", waited, isReady)
		}
		must.Do(t, node.Close())
	})
}

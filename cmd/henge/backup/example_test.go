package backup_test

import (
	"context"
	"fmt"
	"os"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/backup"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// A service backs up the cluster that it embeds, and later recovers a key that was deleted by mistake.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "backup")
	check(err)
	defer func() { check(os.RemoveAll(dir)) }()

	node, err := henge.OpenInMemory(ctx, henge.Options{})
	check(err)
	defer func() { check(node.Close()) }()
	check(node.Ready(ctx))

	carts := node.Bucket("carts")
	_, err = carts.Put(ctx, "alice", []byte("two apples"), henge.WriteOptions{})
	check(err)

	// One copy of the service backs up the keys of all nodes.
	cluster := backup.Embedded(node)
	point, err := backup.Create(ctx, cluster, dir, backup.Options{})
	check(err)
	check(backup.Verify(ctx, dir))
	fmt.Println("backed up", point.Full)

	_, err = carts.Delete(ctx, "alice", henge.WriteOptions{})
	check(err)

	// Restore writes only the keys that have no value.
	points, err := backup.List(ctx, dir)
	check(err)
	check(backup.Restore(ctx, cluster, dir, backup.RestoreOptions{At: points[0].Time, Buckets: []string{"carts"}}))

	cart, err := carts.Get(ctx, "alice", henge.ReadOptions{})
	check(err)
	fmt.Printf("restored %s\n", cart.Latest())
	// Output:
	// backed up [carts default]
	// restored two apples
}

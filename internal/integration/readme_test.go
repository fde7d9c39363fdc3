package integration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// openReadmeReplica is the first Go example of README.md. It returns the node that it has opened even with an error.
func openReadmeReplica(ctx context.Context, dir, name, rpcAddr, gossipAddr string, allGossipAddrs []string) (*henge.Node, error) {
	node, err := henge.Open(ctx, dir, henge.Options{
		Name: name, RPC: rpcAddr, Gossip: gossipAddr, // such as "n1", "127.0.0.1:7421" and "127.0.0.1:7422"
		Join: allGossipAddrs, Expect: 3, AutoManage: true,
	})
	if err == nil {
		err = node.Ready(ctx) // waits until the cluster has formed
	}
	return node, err
}

// payReadmeOrder is the second Go example of README.md.
func payReadmeOrder(ctx context.Context, node *henge.Node, id string, ship func(id string)) error {
	type Order struct {
		Status string `json:"status"`
	}

	bucket, err := node.OpenBucket(ctx, "orders", henge.BucketSettings{Linearizable: true})
	if err != nil {
		return err
	}
	if err := kv.EnsureIndex[Order](ctx, node, "orders", "by-status", "status"); err != nil {
		return err
	}

	orders := kv.JSON[Order]{Bucket: bucket, KeepUnknown: true} // keeps the fields that a later release adds
	if _, err := orders.Create(ctx, id, Order{Status: "open"}); err != nil {
		return err
	}
	_, err = orders.Update(ctx, id, func(order Order) (Order, error) { // runs again after a conflict
		if order.Status != "open" { // an absent key gives the zero value
			return order, errors.New("no such open order")
		}
		order.Status = "paid"
		return order, nil
	})
	if err != nil {
		return err
	}

	paid := &henge.Query{Index: "by-status", Equal: []any{"paid"}}
	for order, err := range orders.Scan(ctx, henge.ScanOptions{Query: paid}) {
		if err != nil {
			return err
		}
		ship(order.Key)
	}
	return nil
}

// Every Go example of README.md is part of this file.
func TestReadme_GoExamplesAreTested(t *testing.T) {
	source := strings.ReplaceAll(string(must.Get(os.ReadFile("readme_test.go"))(t)), "\n\t", "\n")
	readme := string(must.Get(os.ReadFile("../../README.md"))(t))

	examples := regexp.MustCompile("(?s)```go\n(.*?)```").FindAllStringSubmatch(readme, -1)
	if len(examples) == 0 {
		t.Fatal("README.md has no Go example")
	}
	for _, example := range examples {
		if !strings.Contains(source, example[1]) {
			t.Errorf("readme_test.go does not contain:\n%s", example[1])
		}
	}
}

// Three replicas that run README's examples at the same time form a cluster, and each finds its own order.
func TestReadme_EmbeddedCluster(t *testing.T) {
	must.SkipUnlessLong(t)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	firstPort := must.Get(cluster.FreePorts(ctx, 3))(t)
	address := func(offset int) string { return fmt.Sprintf("127.0.0.1:%d", firstPort+offset) }
	gossipAddrs := []string{address(2), address(12), address(22)}

	var replicas errgroup.Group
	for i, name := range []string{"n1", "n2", "n3"} {
		dir := t.TempDir()
		replicas.Go(func() error {
			node, err := openReadmeReplica(ctx, dir, name, address(10*i+1), gossipAddrs[i], gossipAddrs)
			if node != nil {
				t.Cleanup(func() { must.Do(t, node.Close()) })
			}
			if err != nil {
				return err
			}

			var shipped []string
			err = payReadmeOrder(ctx, node, name, func(id string) { shipped = append(shipped, id) })
			if err == nil && !slices.Contains(shipped, name) {
				t.Errorf("the query of %s lists %q, without its own order", name, shipped)
			}
			return err
		})
	}
	must.Do(t, replicas.Wait())
}

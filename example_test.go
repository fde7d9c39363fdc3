package henge_test

import (
	"context"
	"fmt"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge"
)

// This example opens a standalone node with no network listeners.
func Example() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "henge")
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()

	node, err := henge.Open(ctx, dir, henge.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = node.Close() }()

	carts := node.Bucket("carts")
	if _, err := carts.Put(ctx, "alice", []byte("two apples"), henge.WriteOptions{Timeout: 20 * time.Second}); err != nil {
		log.Fatal(err)
	}
	value, err := carts.Get(ctx, "alice", henge.ReadOptions{})
	if err != nil {
		log.Fatal(err)
	}
	cart, err := value.One()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", cart)
	// Output: two apples
}

// This example runs three nodes in one process. Reads and writes continue after one of them is closed.
func Example_cluster() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	nodes, stop, err := threeNodes(ctx)
	if err != nil {
		log.Fatal(err)
	}
	defer stop()

	carts := nodes[0].Bucket("carts")
	opts := henge.WriteOptions{Timeout: 20 * time.Second} // generous, for slow test machines
	if _, err := carts.Put(ctx, "alice", []byte("two apples"), opts); err != nil {
		log.Fatal(err)
	}
	if err := nodes[2].Close(); err != nil {
		log.Fatal(err)
	}
	receipt, err := carts.Put(ctx, "alice", []byte("two apples, a pear"), opts)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("acknowledged by %d of %d replicas\n", receipt.Acks, receipt.Replicas)
	value, err := nodes[1].Bucket("carts").Get(ctx, "alice", henge.ReadOptions{Timeout: opts.Timeout})
	if err != nil {
		log.Fatal(err)
	}
	cart, err := value.One()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", cart)
	// Output:
	// acknowledged by 2 of 3 replicas
	// two apples, a pear
}

// Two shoppers concurrently add to the same cart, which creates siblings. Update merges them.
func ExampleBucket_Update() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "henge")
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	node, err := henge.Open(ctx, dir, henge.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = node.Close() }()
	if err := node.Ready(ctx); err != nil {
		log.Fatal(err)
	}
	carts := node.Bucket("carts")

	first, err := carts.Put(ctx, "bob", []byte("milk"), henge.WriteOptions{Timeout: 20 * time.Second})
	if err != nil {
		log.Fatal(err)
	}
	for _, cart := range []string{"milk,bread", "milk,honey"} {
		if _, err := carts.Put(ctx, "bob", []byte(cart), henge.WriteOptions{Context: first.Context}); err != nil {
			log.Fatal(err)
		}
	}

	union := func(siblings []henge.Sibling) ([]byte, error) {
		var items []string
		for _, s := range siblings {
			items = append(items, strings.Split(string(s.Data), ",")...)
		}
		slices.Sort(items)
		return []byte(strings.Join(slices.Compact(items), ",")), nil
	}
	if _, err := carts.Update(ctx, "bob", union); err != nil {
		log.Fatal(err)
	}
	value, err := carts.Get(ctx, "bob", henge.ReadOptions{})
	if err != nil {
		log.Fatal(err)
	}
	cart, err := value.One()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%d value: %s\n", len(value.Siblings), cart)
	// Output: 1 value: bread,honey,milk
}

// This example serves the node's HTTP API and its console below /henge/, alongside the program's own routes.
//
// The server here listens on loopback. To serve other machines, set Options.SecretFile, so that requests need a token.
func ExampleNode_Attach() {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "henge")
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = os.RemoveAll(dir) }()
	node, err := henge.Open(ctx, dir, henge.Options{PathPrefix: "/henge"})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = node.Close() }()
	if err := node.Ready(ctx); err != nil {
		log.Fatal(err)
	}

	mux := http.NewServeMux()
	mux.HandleFunc("/hello", func(w http.ResponseWriter, _ *http.Request) { _, _ = fmt.Fprintln(w, "hello") })
	server := httptest.NewUnstartedServer(mux)
	node.Attach(server.Config) // an *http.Server
	server.Start()
	defer server.Close()

	put, err := http.NewRequestWithContext(ctx, http.MethodPut, server.URL+"/henge/v1/buckets/default/keys/a//b", strings.NewReader("two slashes"))
	if err != nil {
		log.Fatal(err)
	}
	resp, err := http.DefaultClient.Do(put)
	if err != nil {
		log.Fatal(err)
	}
	_ = resp.Body.Close()
	value, err := node.Bucket("default").Get(ctx, "a//b", henge.ReadOptions{})
	if err != nil {
		log.Fatal(err)
	}
	text, err := value.One()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%d %s\n", resp.StatusCode, text)
	// Output: 204 two slashes
}

// threeNodes opens a cluster on free loopback ports and waits until it is ready.
func threeNodes(ctx context.Context) (nodes []*henge.Node, stop func(), err error) {
	dir, err := os.MkdirTemp("", "henge")
	if err != nil {
		return nil, nil, err
	}
	stop = func() {
		for _, node := range nodes {
			_ = node.Close() // may already be closed
		}
		_ = os.RemoveAll(dir)
	}
	for i := range 3 {
		o := henge.Options{Name: fmt.Sprintf("n%d", i+1), RPC: "127.0.0.1:0", Gossip: "127.0.0.1:0", LocalGossip: true}
		if i == 0 {
			o.Init, o.Expect = true, 3
		} else {
			o.Join = []string{nodes[0].Addrs().Gossip}
		}
		node, err := henge.Open(ctx, fmt.Sprintf("%s/%d", dir, i), o)
		if err != nil {
			stop()
			return nil, nil, err
		}
		nodes = append(nodes, node)
	}
	for _, node := range nodes {
		if err := node.Ready(ctx); err != nil {
			stop()
			return nil, nil, err
		}
	}
	return nodes, stop, nil
}

// An in-memory node needs no directory and leaves no files behind.
func ExampleOpenInMemory() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	node, err := henge.OpenInMemory(ctx, henge.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = node.Close() }()
	if err := node.Ready(ctx); err != nil {
		log.Fatal(err)
	}
	if _, err := node.Bucket("carts").Put(ctx, "alice", []byte("two apples"), henge.WriteOptions{}); err != nil {
		log.Fatal(err)
	}
	value, err := node.Bucket("carts").Get(ctx, "alice", henge.ReadOptions{})
	if err != nil {
		log.Fatal(err)
	}
	cart, err := value.One()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", cart)
	// Output: two apples
}

// This example stops and restarts one node of a three-node cluster.
func ExampleMemory() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	memory, nodes := henge.NewMemory(3), make(map[string]*henge.Node)
	for _, name := range []string{"a", "b", "c"} {
		node, err := memory.Open(ctx, name, henge.Options{})
		if err != nil {
			log.Fatal(err)
		}
		defer func() { _ = node.Close() }()
		nodes[name] = node
	}
	for _, node := range nodes {
		if err := node.Ready(ctx); err != nil {
			log.Fatal(err)
		}
	}
	if err := nodes["c"].Close(); err != nil {
		log.Fatal(err)
	}
	receipt, err := nodes["a"].Bucket("carts").Put(ctx, "alice", []byte("two apples"), henge.WriteOptions{})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("acknowledged by %d of %d replicas\n", receipt.Acks, receipt.Replicas)
	restarted, err := memory.Open(ctx, "c", henge.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer func() { _ = restarted.Close() }()
	if err := restarted.Ready(ctx); err != nil {
		log.Fatal(err)
	}
	value, err := restarted.Bucket("carts").Get(ctx, "alice", henge.ReadOptions{})
	if err != nil {
		log.Fatal(err)
	}
	cart, err := value.One()
	if err != nil {
		log.Fatal(err)
	}
	fmt.Printf("%s\n", cart)
	// Output:
	// acknowledged by 2 of 3 replicas
	// two apples
}

// Package henge embeds a node of a leaderless, Dynamo-style key-value store in a Go program. Every
// node accepts reads and writes, even while other nodes are down.
//
// The zero [Options] open a single node with no network listeners:
//
//	node, err := henge.Open(ctx, dir, henge.Options{})
//	defer node.Close()
//
//	notes := node.Bucket("notes")
//	_, err = notes.Put(ctx, "alice", []byte("two apples"), henge.WriteOptions{TTL: time.Hour})
//	value, err := notes.Get(ctx, "alice", henge.ReadOptions{}) // henge.IsAbsent(err) if there is none
//	text, err := value.One()                                   // fails if concurrent writes have left siblings
//
// # Changing a value
//
// Create each bucket at startup, because its conflict policy cannot be changed after the first put. A Get followed by a
// Put can overwrite a concurrent write, so use Update, which calls your function again after a conflict. Package
// [github.com/hengedb/henge/api/kv] provides it for Go types:
//
//	bucket, err := node.OpenBucket(ctx, "stock", henge.BucketSettings{Linearizable: true})
//	stock := kv.JSON[int]{Bucket: bucket}
//	_, err = stock.Create(ctx, "tea", 10) // henge.ErrPrecondition if the key exists
//	_, err = stock.Update(ctx, "tea", func(n int) (int, error) { return n - 1, nil })
//	for item, err := range stock.Scan(ctx, henge.ScanOptions{Prefix: "t"}) { ... }
//
// In a bucket with [PolicyMerge], concurrent edits of a JSON document are merged, even across a network partition:
//
//	carts, err := node.OpenBucket(ctx, "carts", henge.BucketSettings{Policy: henge.PolicyMerge})
//	_, err = carts.Merge(ctx, "alice", henge.Set("lines/"+lineID, line))
//
// A write that has failed may be stored nevertheless; see [OutcomeOf]. [kv.Retry] repeats it safely. That package also
// has [kv.CompareAndSwap] and [kv.Lock].
//
// # Finding values
//
// A secondary index finds keys by the fields of their JSON values. For a field that must be unique, such as an email
// address, use [kv.OpenUnique] instead.
//
//	err = kv.EnsureIndex[Order](ctx, node, "orders", "by-status", "status") // at every start
//	open := &henge.Query{Index: "by-status", Equal: []any{"open"}}
//	for order, err := range orders.Scan(ctx, henge.ScanOptions{Query: open}) { ... }
//
// # Clusters
//
// Give each node its own name and addresses, and all of them the same Join and Expect. The cluster forms once that many
// nodes have found each other. With AutoManage, it also adds later nodes and replaces lost ones:
//
//	node, err := henge.Open(ctx, dir, henge.Options{
//		Name: "n1", RPC: "10.0.0.1:7421", Gossip: "10.0.0.1:7422", SecretFile: secretFile, Logger: slog.Default(),
//		Join: []string{"10.0.0.1:7422", "10.0.0.2:7422", "10.0.0.3:7422"}, Expect: 3, AutoManage: true,
//	})
//	err = node.Ready(ctx) // if ctx ends first, the error says what the node is waiting for
//
// Each key is stored on N replicas. Sloppy quorums keep the cluster available while some replicas are down; hinted
// handoff, read repair and anti-entropy bring those replicas up to date afterwards. By default, concurrent writes to a
// key are kept as siblings until a client merges them, for example with [Bucket.Update].
//
// For data that must have one current value, such as a stock count, create a bucket with the property Linearizable (see
// [Node.OpenBucket]). Its reads and writes need a majority of the key's replicas, and fail without one.
//
// # Testing
//
// [OpenInMemory] opens a node without files, and [Memory] runs a whole cluster in one process. Package
// [github.com/hengedb/henge/jepsen/lab] adds network partitions and crashes.
//
// # Related packages
//
// Package [github.com/hengedb/henge/api/client] is the HTTP client. Its buckets have the same methods as [Bucket], and
// both implement [kv.Bucket]. Package [kv] also stores Go values as JSON and merges siblings with a function that you
// supply. The server, cmd/henge, is this package with a command line.
//
// Option and result types are aliases of types in package [request], which the client shares. The comments of those
// that most calls use, such as [WriteOptions] and [Value], list their fields and methods.
//
// A node is assembled from these layers:
//
//	api          HTTP server, error codes, Go client
//	replication  quorums, hinted handoff, anti-entropy, consensus, RPC
//	storage      one node's data, in Pebble
//	ring         consistent hashing, cluster state, gossip
package henge

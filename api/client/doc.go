// Package client is the Go client for a Henge cluster's HTTP API. Its buckets have the same methods
// and errors as those of an embedded node.
//
//	c, err := client.New(client.Options{URLs: []string{"http://127.0.0.1:7420"}})
//	defer c.Close()
//	carts := c.Bucket("carts")
//	receipt, err := carts.Put(ctx, "alice", cart, client.WriteOptions{})
//	value, err := carts.Get(ctx, "alice", client.ReadOptions{})
//
// By default, a bucket stays writable in a network partition and keeps concurrent writes as siblings. For values that
// need one order of writes, such as a stock count, create a linearizable bucket.
//
// # Routing
//
// After the first response, the client fetches the cluster layout and from then on sends each request directly to a
// replica of its key, which saves a hop. It avoids a node that is silent or cut off from its peers until that passes a
// health check in the background. It fetches the layout again if a node fails, or cannot reach the replicas of a key.
//
// A client is bound to the cluster of the first node in Options.URLs that responds. Nodes of other clusters reject its
// requests.
//
// # Connections
//
// Small concurrent requests to a node are multiplexed over one connection, which saves system calls on both sides;
// responses can arrive out of order. Conditional writes and clients with Options.Pinned are never multiplexed. If
// Options.HTTP is set, or the server lacks the client's binary encoding, as a proxy does, each request in flight uses its
// own HTTP connection. The client offers such a server the encoding again every 30 seconds.
//
// # Retries
//
// The client fails over to another node on errors, and hedges requests to unresponsive nodes:
//
//	caller            client                         replicas of the key
//	Put(k, v) ──────▶ op = random ID
//	                  ├─ PUT k, op ─────────────────▶ a: connection refused
//	                  │     nothing was sent: fail over immediately
//	                  ├─ PUT k, op ─────────────────▶ b: no response for 500 ms
//	                  │     outcome unknown: hedge once the deadline has passed
//	                  ├─ PUT k, op ─────────────────▶ c: 204, 2/3
//	receipt ◀─────────┘     the attempt on b is canceled
//
// All attempts of a write carry the same operation ID, and each has a deadline in the cluster's time, which the client
// learns with one extra round trip before its first write. Once a write has succeeded, an abandoned attempt therefore
// does not undo later writes. During the call, a write can still be applied twice; see [request.WriteOptions.OpID].
//
// If any attempt has an unknown outcome, so does the call, unless another succeeds.
//
// # Overload
//
// Any number of goroutines may call at once. The client limits the calls in flight per bucket and node with an adaptive
// window, and the others wait in order. A call whose time runs out there fails with [request.ErrOverload] and the outcome
// None. Hedges, and retries of attempts that may have cost a node work, are limited by a budget. A node that is completing
// other calls, or receiving a large value, is not hedged.
//
// The package imports only the standard library and a few small Henge packages.
//
// The tests on simulated clusters need the build tag long.
package client

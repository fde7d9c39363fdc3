// Package kv (for applications) defines the [Bucket] interface shared by embedded nodes and the HTTP client, and
// helpers built on it. Code that accepts a Bucket works with both, and can be tested against an in-memory node.
//
//	henge.Node.Bucket ─────┐
//	client.Client.Bucket ──┼─▶ Bucket ──▶ Handle   default R, W and timeout
//	Handle ────────────────┘      │
//	                              └─────▶ JSON[T]  typed values with a custom merge function
//
// [Create] and [CompareAndSwap] are writes that have one winner, [Retry] repeats any write safely, and [Lock] holds a
// lease with a fencing token.
//
// Options and results are defined in package [request]. Importing kv does not link in the storage engine.
package kv

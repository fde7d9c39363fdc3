// Package read coordinates quorum reads (quorum.go), and converts their results to the values that clients see. The reads
// of linearizable buckets are in package write, because they may propose.
//
// Three optimizations make gets cheaper, and each serves requests that the others cannot:
//
//   - Read leases (package lease) remove the round trip, but only for sloppy reads that arrive at the key's first
//     replica, as those of the Go client do.
//   - Digest batching shares one message between gets of different keys. It serves strict reads, and clients such as
//     plain HTTP that send to any node.
//   - Read coalescing shares one quorum read between gets of the same key. It protects a hot key when no lease applies.
//
// The near cache (package nearcache) is not part of this path. Applications opt into it, and it avoids the get
// altogether.
//
// # Tests
//
// get_test.go tests quorum reads on whole nodes, repair_test.go read repair, lease_test.go reads under a lease, and
// get_batch_test.go the messages and reads that gets share.
//
// The tests inside the package need the build tag long; those in read_test do not.
package read

// Command sidebyside benchmarks Henge against etcd, NATS JetStream KV and another version of itself. It starts a cluster
// of three nodes for each on this machine, and lets the clusters take short turns at the same loads. Each cluster of Henge
// has a control, which is a second cluster of the same binary or of the other version, and whose ratio shows the noise.
// The loads are listed in cases.go.
//
// -catalogue instead measures a cluster with more data than memory, and -embedded a single node beside bbolt, Badger and
// Pebble.
//
// Each node is a separate process that runs this program with a hidden argument. That process either embeds the system
// as a library or starts its binary.
//
//	sidebyside ──┬─ pipe ─> sidebyside node {henge, 0, ...} ── henge serve
//	   load      ├─ pipe ─> sidebyside node {henge, 1, ...} ── henge serve
//	             └─ pipe ─> sidebyside node {henge, 2, ...} ── henge serve
//
// A node exits when its standard input is closed, so it never outlives this program. All nodes listen on loopback only.
//
// The command is a separate module, so that programs that embed Henge do not inherit its dependencies.
package main

// Command sidebyside benchmarks Henge against etcd and NATS JetStream KV. For one system at a time, it starts three
// nodes on this machine and runs the same workloads through the system's own Go client, for several rounds. It writes a
// table and a chart.
//
// With -latency, it instead measures latency at fixed request rates, and with -growth, how the systems scale with the
// number of keys. -goodput measures overload, -catalogue a cluster with more data than memory, and -embedded a single
// node beside bbolt, Badger and Pebble. -before compares two versions of Henge.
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

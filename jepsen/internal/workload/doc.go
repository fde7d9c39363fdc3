// Package workload implements the clients that generate operations during a fault test
// and record them in a history.
//
// The same clients drive simulated nodes (package sim) and real processes over HTTP. A World holds the nodes and the
// history. Each Client sends one request at a time to a serving node, and records the invocation, its causal
// dependencies and the completion.
//
//	World ─ Nodes ─┬─ n1 ─ Process ─ Get, Put, Delete
//	   │           └─ n2 ...
//	Client ──request──▶ a node ──response──▶ history.Recorder
package workload

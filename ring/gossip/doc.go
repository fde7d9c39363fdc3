// Package gossip (not needed by applications) implements node discovery: it tracks which nodes are probably alive,
// their addresses, and the cluster state version that each has. It wraps hashicorp/memberlist, which implements SWIM
// (Das, Gupta, Motivala, 2002) with Lifeguard. No other package imports memberlist.
//
// Gossip is only advisory. The cluster state determines which nodes store which data, and RPCs determine whether a node
// is responsive.
//
// The package works around five properties of memberlist:
//
//   - It forgets dead nodes, so it never recovers from a long network partition. A background loop therefore keeps
//     rejoining seeds, persisted peers and previously seen addresses. Each round tries a small random sample, because
//     most may be dead.
//   - It treats a node that restarts with the same name at a new address as a conflict. The member name is therefore
//     the node ID plus a nonce that differs on every start.
//   - It invokes callbacks with its locks held, so the callbacks only record state.
//   - It modifies its node records after passing them to a callback, so we store copies.
//   - The release that we require panics on some malformed messages, so we validate what it receives.
//
// Each node publishes up to 512 bytes of metadata. In the diagram, n| is a one-byte length prefix. Later releases may
// append fields.
//
//	┌─────┬───────┬──────┬───────┬─────────────┬────────────────────────────────────────┐
//	│ v=1 │ flags │ id   │ nonce │ cluster     │ cluster state: era number 8 B, era     │
//	│ 1 B │ 1 B   │ 8 B  │ 8 B   │ n|16 B or 0 │ random 8 B, version 8 B, hash 16 B     │
//	├─────┴──┬────┴───┬──┴─────┬─┴─────┬───────┴──────────┬─────────────────────────────┘
//	│ n|name │ n|zone │ n|http │ n|rpc │ format level 1 B │
//	└────────┴────────┴────────┴───────┴──────────────────┘
//
// Bit 0 of the flags means that the node is shutting down, and bit 1 that it has the cluster secret. Bit 2 is reserved,
// because earlier releases set it together with bit 1. Metadata from the first release has no format level.
//
// In a cluster with a secret, a Guard encrypts packets and wraps streams in TLS.
package gossip

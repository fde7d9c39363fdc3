// Package membership makes a node part of a cluster: it handles bootstrap, joining and expulsion, and keeps the node's
// cluster state up to date.
//
// A new node discovers peers by gossip, and either joins their cluster or bootstraps one with them. From then on it
// advertises the version of its cluster state and fetches newer ones:
//
//	gossip ──▶ Follow ──▶ no node has a cluster state: reserve the initial members, bootstrap
//	              │
//	              ├─────▶ a peer has a newer state: pull it ──▶ consensus.Agent ──▶ Parts.Adopted
//	              │
//	              └─────▶ cloned data directory, or seeds of another cluster: Options.Stop
//
// An expelled node learns of its expulsion when its peers reject its connections. It persists that fact, so that it
// does not serve requests after a restart either. With the setting auto_manage, it then starts over as a new node.
package membership

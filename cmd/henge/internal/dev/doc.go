// Package dev implements henge dev, which runs a real cluster on one machine. Each node is a child process that runs
// "henge serve" from the same executable. The user can kill a node, watch requests keep succeeding, and restart the
// node from another shell. The package reports such events but never restarts a node on its own.
//
//	henge dev ──┬─ pipe ─> n1  HTTP base+0   RPC base+1   gossip base+2   Redis base+4
//	            ├─ pipe ─> n2  HTTP base+10  RPC base+11  gossip base+12  Redis base+14
//	            └─ pipe ─> n3  HTTP base+20  RPC base+21  gossip base+22  Redis base+24
//
// Nodes are started with package subprocess, so they exit when the parent does, even if it is killed. Ctrl-C reaches
// only the parent, which stops the nodes one at a time.
//
// "henge dev add", "start" and "remove" change a running cluster through a loopback control port, base+3. That port
// also serves the web console, with buttons to kill and restart nodes. All changes run on the goroutine that monitors
// the nodes. Node names are never reused, so a new node cannot pick up the data of a removed one. In a secure cluster,
// changes through that port need the token in DIR/dev.token, and reads have the rights of the token that they carry.
// With that token, the console can also sample the busiest keys and follow any change feed.
//
// Directory layout:
//
//	DIR/cluster.json    node count, removed nodes, base port
//	DIR/n1/data         the node's data directory
//	DIR/n1/log          the node's log, appended to across restarts
package dev

// Package replica implements the replica's side of reads and writes. It merges the objects that coordinators send,
// stores hints for unavailable primaries, and serves reads and scans from the local store. The coordinator uses the
// same code for its local part of a request.
//
//	request ──▶ fast_path.go: the cached digest matches ─────────────────▶ response, without a new goroutine
//	               │ otherwise
//	               ▼
//	            check for a rollback ──▶ write.go, read.go, scan.go ──▶ response
//
// The rollback check compares the partition's GC epochs, which number its rounds of tombstone GC, with the sender's. A
// node that lacks an epoch that all members have confirmed has lost data, and must not serve the partition (protocol rule R5).
//
// A replica handles a request with a cluster state at least as new as the sender's, and rejects it if the partition's
// layout entry has changed since the sender's version (protocol rule R3). It acknowledges a write only after the WAL fsync (protocol rule R2),
// unless the client requested an unsynced write.
package replica

// Package rpc (not needed by applications) implements the RPC protocol between nodes. Calls are multiplexed over a
// connection, and a busy connection batches several frames into one write. Henge has its own protocol because, for a 1
// KiB call, gRPC and net/http take several times as long as the store needs to serve it.
//
// On each connection the dialer makes calls and the acceptor serves them, so two nodes have connections in both
// directions. Bulk calls use separate connections, to avoid head-of-line blocking of small ones. A message that exceeds
// the frame size is split into chunks, which are interleaved with other frames.
//
// Each side starts with a preface. Its hello is JSON so that it can be extended, and readers ignore unknown fields. n|
// is a uvarint length prefix.
//
//	dialer    ┌─────────┬─────┬───────────┐
//	          │ "HENGE" │ v=1 │ n|hello   │
//	          └─────────┴─────┴───────────┘
//	acceptor  ┌─────────┬─────┬───────────┬─────────────┐
//	          │ "HENGE" │ v=1 │ n|hello   │ n|rejection │   empty if accepted
//	          └─────────┴─────┴───────────┴─────────────┘
//
// Frames follow. The length counts the bytes after it, and numbers without a size are uvarints.
//
//	          ┌────────────┬──────┬────┬─────────────────────────────────────────────┐
//	          │ length 4 B │ kind │ id │ payload, by kind                            │
//	          └────────────┴──────┴────┴─────────────────────────────────────────────┘
//	1 call        method 1 B │ timeout in µs, or 0 │ cluster state version │ n|trace │ body ...
//	2 response    body ...
//	3 error       code │ text ...
//	4 chunk       64 KiB of the body of a later call or response frame with the same id
//	5 keep-alive  µs since the call arrived; the response follows later
//
// A malformed frame is counted and logged, and closes only its own connection.
package rpc

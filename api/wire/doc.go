// Package wire (not needed by applications) defines the formats that the HTTP server and the Go client share:
// header names, paths, write receipts, JSON bodies, frames and the binary calls in them. Both sides use the same
// functions, so their encodings cannot diverge.
//
// Henge-Acks reports how many nodes acknowledged a write, and Henge-Answers how many responded to a read:
//
//	Henge-Acks:    2/3; primary=2; durable=2; hinted=1
//	               │ │          │          │         └ unreachable primaries that have a hint
//	               │ │          │          └ acks sent after an fsync
//	               │ │          └ acks from primaries
//	               │ └ replication factor
//	               └ distinct nodes that acknowledged
//	Henge-Answers: 2/2; primary=2
//	               │ └ effective R
//	               └ distinct nodes whose versions the result includes
//
// A key listing is NDJSON. Its final record reports whether the listing is complete, and a stream without that record
// was truncated:
//
//	{"key":"a","cursor":"..."}
//	{"key_base64":"/w==","cursor":"...","context":"...","etag":"...","siblings":[...]}
//	{"complete":true,"count":2,"cursor":"..."}
//
// A key is sent as "key" if it is valid UTF-8, and otherwise as "key_base64". Likewise, a value is sent as "value" or
// "base64"; see IsText. While a scan finds no keys, the node sends a blank line every Pulse as a heartbeat.
package wire

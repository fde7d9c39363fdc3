// Package quick (not needed by applications) is the HTTP server's fast path, which bypasses the overhead of net/http.
// It serves small HTTP/1.1 requests that arrive within one or two socket reads and need no connection-level feature
// such as chunked encoding or Expect. Most gets and puts qualify.
//
//	            ┌─ small ──▶ Lane ──────┐
//	client ──▶ conn                    handler
//	            └─ other ──▶ net/http ──┘   permanently, with the input read so far
//
// The handler, timeouts and error log are those of the http.Server. The parser accepts only what it knows to be safe,
// and hands the connection over to net/http on anything else. net/http therefore remains the authority on which
// requests are valid, and produces all protocol errors.
//
// The Go client upgrades its connections to Henge's own multiplexing protocol, in which each small request travels as
// a binary wire.Call in one wire.Frame. Many requests then share a connection, and replies are sent as they become ready,
// in any order. A frame that is not a valid call closes the connection.
//
// All three transports are needed. Only net/http implements all of HTTP. The fast path serves 15% more requests, for
// any HTTP client. The multiplexing protocol shares system calls among requests and has no text to parse, but only
// the Go client supports it.
package quick

// Package trace reports the steps of a request as spans of a W3C trace. The application supplies a
// [Tracer] and exports the spans itself; this package implements no collector protocol.
//
//	client ── put ──▶ node 1                              put
//	                    └──▶ node 2                       ├ forward to node 2
//	                          │                           └ put
//	                          ├ disk                        ├ apply, sync
//	                          └──▶ node 3                   └ replica node 3
//	                                └ disk                    └ apply, sync
//
// Each node reports only its own spans. Requests between nodes carry the traceparent of the calling span, so a
// collector can assemble the spans into one trace.
//
// Spans are reported for requests whose traceparent has the sampled flag. For other requests, tracing costs one
// comparison.
package trace

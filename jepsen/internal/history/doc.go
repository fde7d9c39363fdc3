// Package history records the requests that clients sent to a cluster and the
// responses they received. A history is the input of the checkers.
//
// The model is Jepsen's. Each process has at most one operation in flight. An operation consists of an invocation and a
// completion, whose type is ok (it took effect), fail (it did not and never will) or info (the outcome is
// indeterminate, and it may still take effect). The distinction between fail and info matters because fail is a
// guarantee that a checker can verify.
//
// Every put writes a unique value, and every delete has a unique ID in the same field. An observed value therefore
// identifies its write, and checkers can reconstruct the causal order without a search.
//
// # Causal dependencies
//
// A missing value was either lost or legitimately superseded, depending on what later writes had seen. A write records
// its dependencies in one of two fields:
//
//	Saw     The values covered by the causal context or ETag that the client
//	        sent. The client knows them from its own earlier read.
//	Covers  For a blind write, which has neither, the version vector in its
//	        receipt. A blind write supersedes whatever its coordinator stores,
//	        which only the cluster can report. Dot and Dots map values to dots,
//	        so that they can be compared with the vector.
//
// Saw comes from the client and is always trusted, whereas Covers comes from the system under test. Workloads therefore
// keep some keys free of blind writes, so that a context that covers too much is detected there.
//
// # File format
//
// A history is stored as JSON Lines in recording order. An invocation and its completion are two lines with the same
// process:
//
//	{"index":0,"process":3,"type":"invoke","f":"put","bucket":"b","key":"k1","value":"3-7","saw":["1-2"],"node":"n2","session":"s3","t":1200345}
//	{"index":1,"process":3,"type":"ok","f":"put","bucket":"b","key":"k1","value":"3-7","saw":["1-2"],"dot":"9f00c1d25aa01b77-4","node":"n2","session":"s3","t":2203345}
//
// t is in nanoseconds since the start of the run. Read rejects unknown fields, out-of-order indexes and completions
// without an invocation, because a verdict on a misread history would be meaningless.
package history

// Package checker verifies histories against Henge's consistency guarantees. Each
// checker is a pure function that returns a verdict and the anomalies it found.
//
// A verdict is valid, invalid or unknown. Unknown is not a pass: it means that the history lacks the evidence to
// decide, for example because no operation succeeded or a key has no final read.
//
// # Lost and resurrected writes
//
// Values are unique, so the writes to a key form a graph in which w supersedes v if w had seen v. Lost traverses the
// graph backwards from the values in the final read, and from deletes and expired values, which no read returns. Every
// acknowledged write must be reachable. Resurrected checks the converse, that no superseded value is in the final read.
//
//	put a ─────► put b ─────► put c      the final read returns c, so a and b
//	        saw          saw             were superseded
//	put d                                d was acknowledged but is unreachable:
//	                                     d is lost
//	put e ─────► delete f  (acknowledged)
//	        saw                          the final read returns e: e is resurrected
//
// An indeterminate put accounts for a missing value only if it is itself reachable, so one that never took effect
// cannot mask a loss. A failed write must have no effect, and Phantom reports any read that returns its value.
//
// # Blind writes
//
// A blind write has no causal context and supersedes whatever its coordinator stores, which the client cannot know. The
// checkers infer its dependencies by the first of these rules that applies:
//
//	1  If the version vector in the write's receipt covers the dot of v, the write
//	   saw v. If the receipt also lists v as a sibling, v may survive.
//	2  The write may have seen v if v was invoked before the latest time at which
//	   the write could take effect. This rule applies if there is no receipt, if no
//	   client observed the dot of v, or if the receipt covers a dot that no client
//	   observed, since that dot may belong to a duplicate version of v.
//
// Neither rule produces false positives, but both can miss a loss. Rule 1 trusts the cluster, whose version vector
// might cover too much. Rule 2 relies on timing, so an indeterminate blind write can mask the loss of a concurrent
// value. Workloads therefore include keys without blind writes, on which only the contexts and ETags that clients sent
// are used.
//
// # Strict reads
//
// A strict read must return every strict write that was acknowledged before the read was invoked, or a successor of it,
// even during a layout change (law 5 in docs/protocol.md). Recent checks this on the graph of writes, and Stale checks
// it against a register model.
//
// # Duplicate versions
//
// If a coordinator is unresponsive, the write fails over to another one and may be applied twice, under two dots. A
// later write supersedes only the version that its client read. If the other version arrives after its operation ID has
// dropped out of the object's deduplication window, it becomes a sibling of its own successor. This is documented
// behaviour for retries, so Antichain, Resurrected and Stale count such versions in the "twins" statistic instead of
// reporting an anomaly.
package checker

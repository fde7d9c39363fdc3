// Package checker judges histories. Its functions are pure: they take what clients asked and how
// the cluster answered, and return a verdict that names every violation.
//
// A verdict is valid, invalid or unknown. Unknown does not pass. A run in which nothing succeeded
// proves nothing, and neither does a key that was never read at the end.
//
// # Lost and resurrected
//
// All values are different, so the writes form a graph: w replaced v if w had seen v. The checker
// walks this graph back from the values that are visible at the end. It also starts from deletes,
// which leave no value:
//
//	put a ─────► put b ─────► put c      c is visible: a and b were replaced
//	        saw          saw
//	put d                                d was acknowledged and is not visible, and no
//	                                     write that saw d was found: d is lost
//	put e ─────► delete f  (acknowledged)
//	        saw                          e is visible at the end: e was resurrected
//
// A write with an unknown outcome excuses a missing value only if it was itself found on this walk.
// So a write that never happened excuses nothing. A failed write never happened: if its value is
// seen anywhere, that is a violation.
//
// # Writes without context
//
// Such a write replaces what its coordinator holds at that moment. No client knows what that was.
// So the checker uses two rules, the stronger one first:
//
//	1  The context of the write's receipt covers the dot of v: the write saw v. If the
//	   receipt shows v as a sibling, v may stay.
//	2  If rule 1 cannot be used, the write may have seen v if v began before the last
//	   moment at which the write could be made. This is so without a receipt, or if no
//	   client was told the dot of v. It is also so if the receipt covers a dot that no
//	   client was told: a write can be made twice, and the client hears of one dot.
//
// Rule 1 believes the cluster: a context that claims too much would hide a loss. Rule 2 believes
// the clock. It hides a loss if a write without context and with unknown outcome, of about the same
// time, could have replaced the value. So both rules can miss a loss, and neither raises a false
// alarm. To find such losses, a workload has keys without such writes. There only the contexts and
// ETags that clients had read and sent decide.
//
// # Expiry
//
// When its time has come, an expired value is no longer visible, as after a delete. So the walk
// starts from it too. A read that begins later must not show it (Expired).
//
// # Ordered
//
// If one client alone writes a key, each write after the answer to the one before, the last one stands
// alone in the end. Only when the writer of the key changes, an earlier one may stand beside it.
//
// # Rest
//
// A cluster that is left alone finishes its work. It then has no hint, no entry in the dirty
// ledger, no deleted key, and no context wider than its key's siblings. After that it does nothing
// more. Contexts need not grow: garbage collection shortens them.
//
// # Recent
//
// A strict read by a majority shows every strict write that a majority had acknowledged before the
// read began, or what replaced it (law 5). This also holds during a layout change. The checker
// walks the same graph from the write up to the values that the read shows.
//
// # Twins
//
// If a coordinator is silent, its write is forwarded to another one, and may be made twice. A
// client replaces the version that it was shown. The other version may arrive late, after more
// operations than an object remembers. Then it stands beside its successor, which the product
// documents for retries. So a value can have a dot that the client had not been shown when it
// replaced the value. Antichain and Resurrected count such a value as a twin, and not as a
// violation.
package checker

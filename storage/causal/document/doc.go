// Package document (not needed by applications) implements the JSON CRDT behind the merge policy. It has no I/O,
// clocks or locks.
//
// A document is stored as a set of entries, each of which is a sibling of the key's causal.Object. Replicas therefore
// merge documents with the ordinary causal.Join, with observed-remove semantics: an entry survives until a write that
// has seen it removes or replaces it. A write replaces only the entries that it changes, and a read assembles all
// entries into one JSON object.
//
//	{"coupons":["X"],"items":{"apple":2},"note":"ring twice"}
//
//	content type  value of the sibling                      a write replaces
//	r register    n|"/note"         "ring twice"            all entries at or below the path
//	m set member  n|"/coupons"      "X"                     the entries of the same member
//	c counter     n|"/items/apple"  2 and its operations    the entry of the same actor
//	f fold        n|"/items/apple"  dots, then as counter   nothing; see Shrink
//	e expiry      none                                      the document's expiry entries; see causal.Lifetimes
//
// n| is a uvarint length prefix. After the path, a register or member contains JSON. A counter contains its sum,
// followed by the latest operations in that sum, each as 8 bytes of operation ID and a delta. Sums and deltas are
// varints. A fold is the combined counter of several retired actors.
//
// Two nodes may apply the same increment, because a client retries after a timeout. That is why counters list their
// operations: a read counts an operation only once even if two entries list it, and the actor with the higher ID
// subtracts it from its sum at its next increment.
//
// Concurrent writes can leave entries of different types at one path, and a read returns the type that was written
// last. Counters are added to a register that holds an integer, and members are appended to a register that holds an
// array.
//
// Each entry can have its own expiry. A renewal changes that in place, or replaces only the expiry entry if the document
// expires as a whole. Either way it creates no entry with contents, so it cannot undo or repeat a concurrent write.
package document

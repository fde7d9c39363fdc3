// Package lease implements read leases, which let the first replica of a key serve gets without contacting the others.
//
// # Reads under a lease
//
// The first replica also coordinates the key's writes (see ring.State.Primaries). It is the lease holder, and other
// replicas are grantors. A lease covers one partition for GrantDuration, or longer on a distant link (see DurationFor).
// While it is valid, the grantor acknowledges no write that the holder may lack, so the lease counts as the grantor's
// vote in the read quorum:
//
//	holder A ── request ──▶ grantor B   A times the lease from when it sends the request
//	         ◀─── grant ───             B times it from when it receives the request
//	get at A                            A's object and B's lease are two of three votes
//	put at A ─── write ───▶ B           B acknowledges at once, because A has the write
//	put at C ─── write ───▶ B           B acknowledges when the lease expires, and grants none for a while
//
// The holder renews its leases only while gets keep arriving. Without a lease, a get is an ordinary quorum read. A
// grantor that has had to delay an ack pauses its grants on that partition, so that the further writes of another
// coordinator need not wait.
//
// # Safety
//
// Claim: if a get at A counts B's lease, it sees every write that B acknowledged and that was reported to its client
// as successful before the get began. With R + W > N, that covers every write acknowledged by W primary replicas.
//
// The request carries the roots of A's Merkle trees. For each partition, B first records the lease, then reads its own
// root, and keeps the lease only if the roots are equal. There are three cases:
//
//  1. A coordinated the write. A applies a write before it reports success. If it stops waiting for its own commit, it
//     discards its leases first (Holder.DiscardLeases), and B grants no new one until A has caught up.
//  2. B applied the write before it read its root. The roots were equal, so A had the write too.
//  3. B applied the write after it read its root. The lease was already recorded, so B delayed its ack until the lease
//     had expired, and the get cannot have counted it.
//
// Case 2 requires that A still has what its root covered, so a lease is tied to A's actor ID for the partition, which
// changes whenever A may have lost data (protocol rule R1). Case 3 requires that B remembers its grants, so a restarted
// node delays all acks for GrantDuration, or for MaxDuration if it has been granting longer leases (see longLeaseGate).
// It also requires that the lease expires at A first (see holderValidity), so B confirms the duration, and a renewal
// never shortens it.
//
// # Writes that count a fallback
//
// With a sloppy quorum, coordinator C can collect W acks without B, for example its own and that of a fallback for A.
// Delaying B's ack then does not delay the write. A quorum read at A would find the write on B, but a read under B's
// lease would miss it. Therefore a coordinator with fewer than W acks from primary replicas also waits for each primary
// that may have received the write, until a lease duration and a margin after it sent the write. C does not know the
// distance from A to B, so it assumes twice its own to the farthest replica. That adds two cases:
//
//  4. B acknowledges during the wait, and cases 1 to 3 apply.
//  5. B applied the write within the margin, but its ack is slow or lost. The roots have differed since then, so B has
//     not renewed the lease, and the last one has expired when the wait ends.
//
// If the request times out or is canceled during the wait, or C shuts down, the write fails with an unknown outcome.
//
// # Buckets with their own coordinators
//
// A lease does not cover buckets that set ring.Bucket.Coordinator, because other replicas coordinate their writes,
// which would otherwise wait for leases that serve only other buckets of the partition. The setting can change at any
// time, so a lease is tied to the cluster state in which it was requested: the holder uses it only under that version,
// and the grantor exempts a write only while it has that version too.
//
// # Layout changes
//
// The claim helps only while every write quorum includes the holder or a grantor, and a partition's new replica set may
// have a quorum without them. Invariant: a node reports a cluster state to the driver of a layout change only after the
// leases that it granted under older layout entries have expired (Grantor.AwaitOutdated), and it grants no more of
// those. Writes stop needing the old set only after a majority of it has reported (protocol rule R4). That majority
// includes a grantor, whose lease has expired, or the holder, which uses no lease of an earlier state. Each phase of a
// layout change can therefore take one lease duration longer.
//
// # Limits
//
// A write that B did not acknowledge and that is not covered by case 5 stays invisible to gets at A for up to one
// lease duration after B has applied it. This affects reads whose quorum need not overlap the write's in the first place: R + W <= N,
// as with w=1, or a sloppy quorum whose coordinator could not reach B in time.
//
// The monotonic clock of a suspended virtual machine may stop unnoticed, so that the holder counts an expired lease
// after it resumes. Strict reads therefore never use leases.
//
// When the holder fails, writes to its partitions wait for its leases to expire.
//
// # Wire format
//
// Partitions are uvarints. A first entry for partition 1<<20 asks for a longer lease, with its duration in nanoseconds
// in place of the root.
//
//	request  ┌───────────┬──────────┬─────   response  ┌───────────────────────┐
//	         │ partition │ root 8 B │ ...              │ one bit per partition │   1: granted
//	         └───────────┴──────────┴─────             └───────────────────────┘
//
// # Tests
//
// lease_test.go tests the holder and the grantor, duration_test.go long leases, and bucket_test.go the buckets with
// their own coordinators. lease_test.go of package read runs gets and writes under leases on whole nodes, and
// lease_layout_test.go moves the partition meanwhile.
package lease

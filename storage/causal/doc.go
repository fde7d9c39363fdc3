// Package causal (not needed by applications) implements dotted version vectors: it determines which values a write
// supersedes, and merges the objects of two replicas. It has no I/O, clocks or locks.
//
// The technique is from Preguiça, Baquero, Almeida, Fonte and Gonçalves, "Brief announcement: efficient causality
// tracking in distributed storage systems with dotted version vectors", PODC 2012. Every write has a unique dot, and an
// object's context is a version vector of the dots that it has seen. If the context covers a dot that is not among the
// object's siblings, that version has been superseded.
//
//	replica A          {a1:milk}           context {a:1}
//	put, saw a1   ──▶  {a2:milk,bread}     context {a:2}
//	put, saw a1   ──▶  {a2:milk,bread  a3:milk,honey}  context {a:3}
//	put, saw a2 a3 ─▶  {a4:milk,bread,honey}           context {a:4}
//
// A context entry a:n asserts that all of a's writes to the key up to n have been seen. This holds because a
// coordinator creates versions under the key's lock, from its complete object, and always replicates the complete
// object, and because an actor is retired whenever its data is lost (protocol rule R1).
//
// # Hiding a duplicate
//
// If the first coordinator of a write does not respond, a second one can apply the same write. Each of the two versions
// is then a duplicate of the other: they have the same operation ID, but different dots. A later write may replace only
// one of them, and the other would bring the old value back when it arrives. A read therefore hides a version once its
// duplicate has been replaced. But whatever the hidden version had replaced disappears with it, so every rule that
// hides a version keeps this invariant:
//
//	A duplicate is hidden only if another version of the same write has been replaced, and that version is dated
//	after everything that the duplicate has replaced.
//
// Here each line is one side of a network partition, and time runs from left to right:
//
//	n1:  put x → y replaces x
//	n2:                         put z → the retry of x replaces z
//
// n1's version of x is dated before z, so it does not hide the retry, and the merged key shows x and y. If it did, the
// key would show only y, although z was acknowledged later.
//
// No write is then lost. Every version records the latest timestamp among those that it has replaced
// ([Sibling.Replaced]), and is itself dated after that, whatever the clocks show. Timestamps therefore rise along every
// chain of replaced and hidden versions, and the chain must end at a visible value or a delete. The price is that a
// replaced value can return if its duplicate has replaced a newer write, as x does above.
//
// visibility.go applies the invariant to siblings, and duplicates.go to the entries of a document. An object recognizes
// the versions of a write by its recent operations (operation.go), its pins (pins.go) and [Sibling.CopyOf]. Replay
// records (replay_records.go) and [RegisterState.Forgotten] only keep a write from being applied again.
// docs/protocol-retries.md has a schedule for each of these five records.
//
// TestLive_HidesOnlyOverOlderWrites in hiding_test.go shows both outcomes, and replaced_test.go tests the timestamps.
// visibility_test.go, pins_test.go, copies_test.go and replay_records_test.go test the records. The tests TestSearch_* of
// replication/internal/datapath/write check the invariant in every short schedule of retried writes.
//
// # Hiding a loser
//
// A conditional write that loses its votes (see package replication/internal/ballot) is stored all the same, and is
// concurrent with the winner. Where siblings are kept, that would make the key unreadable for a client that cannot merge
// them. The writes of such clients are called exclusive ([Write.IsExclusive]), and all other writes ordinary. Of two
// concurrent exclusive versions, reads hide the earlier, which is called a loser. But whatever a loser had replaced
// disappears with it, so losers.go keeps this invariant:
//
//	A loser is hidden only if a later exclusive version has seen every ordinary value that the loser has replaced,
//	directly or by way of other exclusive versions.
//
// In this schedule, n1 and a fallback acknowledge the put p, and the update y then reads p, but is stored only on n1:
//
//	n1:          put p → y replaces p
//	n2 and n3:                          x wins
//
// x has not seen p, so y remains as its sibling. If x hid y, p would be lost.
//
// Claim 1: no acknowledged write is lost. An exclusive write that has succeeded is dated after every concurrent exclusive
// version that is stored anywhere (claim 2 of package ballot). It is therefore no loser, and if a loser has replaced it,
// the later version that hides the loser has seen it too. For the ordinary values, the invariant says the same. An
// exclusive version replaces everything that it has seen, so hiding the loser hides nothing that the later version has not
// replaced anyway. That version may be a loser itself, but timestamps rise along such a chain, so it ends.
//
// Claim 2: a key that has only exclusive writes shows at most one value. None of its versions has replaced an ordinary
// value, so the latest hides all others. The same holds if they all descend from one version of a put.
//
// [Lineage.Base] sums up the ordinary values in one dot, so the test can fail although the invariant would allow it, and
// the loser then remains a sibling. An ordinary write inherits the lineage of what it replaces, so that a put or delete
// over the winner reveals no loser. A GC round removes hidden losers ([Object.PruneContext]).
//
// The retry of a loser can win with a second version. A write that has replaced the hidden first version has never read it,
// and so must not hide the second as a duplicate. An exclusive version therefore counts the ballots that it has outranked
// as replaced ([Write.Outranked]). They include that of whatever has hidden its first version, which is thus dated too early
// to hide it.
//
// losers_test.go tests these rules, and TestSearch_Winners of replication/internal/datapath/write checks both claims.
//
// # Inherited expiries
//
// A TTL renewal changes the expiry of an LWW object's version in place, and needs no majority. A read-modify-write that has
// missed it copies the old expiry into a new version, which wins by its timestamp:
//
//	n1 and a fallback:  x expires at 10 → renewed until 60
//	n2 and n3:          x expires at 10 → the update y copies 10
//
// Such a version therefore records the origin of its expiry, here x, and the time of the latest renewal that it includes
// ([InheritedExpiry]). inherited_expiry.go keeps this invariant:
//
//	Of the versions that share an origin, the one that wins has the expiry of the latest renewal of any of them.
//
// Proof: a version inherits the origin and the latest renewal of the one that it replaces. A Join of two versions with one
// origin keeps the later version with the later renewal, and a Join of two renewals of one version keeps the later too. Both
// are maxima, so the order of the merges does not matter. The result is that of a single server on which the renewals follow
// the updates.
//
// A write that sets its own expiry is a new origin, and overrides the renewals of the old one. If it lies between a renewal and
// an update that has missed both, the update gets either expiry. And a renewal does not apply to an update that has expired
// and been reclaimed ([Object.Reclaimed]), because its value is gone. Package replication/internal/gc therefore waits for all
// replicas before it reclaims one.
//
// inherited_expiry_test.go tests these rules, and TestSearch_ValueLifetimes of replication/internal/datapath/write checks the
// invariant.
//
// # Exact resets
//
// A write that sets or removes a counter resets it. Resets keep this invariant:
//
//	A replica's counter is the sum of the increments that it has received, each once, without those that the writer of a
//	reset which it has received had seen.
//
// To drop the counter's entries does not suffice, because a concurrent increment copies its actor's sum to a new entry. The
// write therefore stores a Reset for each run (counter_runs.go), which Join subtracts from any later entry of that run:
//
//	n1:  a1 +60 ──────────── a2 +10, sum 70 ──┐
//	n2:  a1 +60 ── drop: Reset{a1, 1, 60} ────┴─▶ a2, sum 10
//
// Proof:
//
//  1. A writer has seen a prefix of each run, because an entry includes all that precede it. The coordinator computes the
//     total of that prefix from the entry's list, and rejects the write if the list does not reach back to its end. It must
//     have the entries that the client has read; see Seen.HasCounters.
//
//  2. The total of a prefix never changes, and of two prefixes one contains the other. A run that subtracts the longest is
//     therefore right after any number of resets, in any order.
//
//  3. A retried increment can be in two runs, of which the writer may have seen one. The reset leaves a removal marker
//     (duplicates.go), by which Join cancels the other copy. That is still listed, because the retry has pinned it.
//
//  4. A fold keeps its runs apart, and the next fold inherits them. A reset that is concurrent with that fold thus still finds
//     them. It must cancel all inherited runs or none, so that it also applies to their remainder. No reset is concurrent with
//     more, because GC folds only if the replicas agree on the runs of the previous fold (Object.DigestBefore).
//
//  5. GC drops a Reset once all replicas have it, and no hint or message in flight lacks it (protocol rule R5). The entry
//     that the actor continues has then subtracted it. For the same reason, an actor needs no Reset when it removes its own entry.
//
// Bounded histories limit steps 3 and 5: a document keeps MaxResets resets, and a limited number of markers and pins.
// docs/rare-cases.md lists the faults that must coincide to exceed them.
//
// TestSearch_Counters of replication/internal/datapath/write checks the invariant in every short schedule, and
// TestCounters_RandomSchedules in long random ones.
//
// # The contexts of documents
//
// The context of a document also describes the JSON that its client knows (fingerprint.go), and that of a receipt covers the
// client's own puts (own_puts.go). Package document has the rule that uses both.
//
// # Encoding
//
// Objects are encoded as follows, on disk and between nodes. n| is a uvarint length prefix, and numbers without a size
// are uvarints.
//
//	┌─────┬────────┬────────────┬─────────┬─────┬──────────┐
//	│ v=1 │ policy │ generation │ context │ ops │ siblings │  no trailing bytes
//	│ 1 B │  1 B   │            │         │     │          │
//	└─────┴────────┴────────────┴─────────┴─────┴──────────┘
//	context   ┌───────────────┬───────┬─ count times ───────┐
//	          │ timestamp 8 B │ count │ actor 8 B │ counter │
//	          └───────────────┴───────┴─────────────────────┘
//	ops       ┌───────┬─ count times ─────────────────────────────────┐
//	          │ count │ timestamp 8 B │ actor 8 B │ counter │ op 16 B │
//	          └───────┴───────────────────────────────────────────────┘
//	siblings  ┌───────┬─ count times ──────────────────────────────────────────────────────┐
//	          │ count │ flags 1 B │ actor 8 B │ counter │ op 16 B │ timestamp 8 B │ expiry │
//	          │       │ n|content type │ pairs, each n|name n|value │ size │ value bytes   │
//	          └───────┴────────────────────────────────────────────────────────────────────┘
//
// Bit 0 of the flags marks a tombstone, and bit 1 a stripped value. An object with a nonzero GC epoch has v=2, followed
// by the 16-byte epoch and then the same fields. The encoding is canonical: every object has exactly one. The context
// of a JSON document also contains removal markers; see duplicates.go.
//
// An object of a linearizable bucket (format level 4) has the policy byte 0x82, followed by its [RegisterState]:
//
//	┌────────────┬──────────────┬───────────────┬───────┬─ count times ───────┐
//	│ ballot 8 B │ acceptor 8 B │ forgotten 8 B │ count │ start 8 B │ op 16 B │
//	└────────────┴──────────────┴───────────────┴───────┴─────────────────────┘
//
// If an object has pins (format level 5), 0x40 is added to its policy byte, and they follow ops in the same form.
// If a document has resets (format level 11), 0x20 is added too, and they come next. counter_runs.go describes the metadata
// of its counters.
//
//	resets    ┌───────┬─ count times ──────────────────────────────────────────────────────────┐
//	          │ count │ actor 8 B │ counter │ last − counter │ total (varint) │ timestamp 8 B  │
//	          └───────┴────────────────────────────────────────────────────────────────────────┘
//
// Bit 2 of a sibling's flags (format level 8) means that the 8 bytes of [Sibling.CopyOf] follow its timestamp. Bit 3
// (format level 9) means that those of [Sibling.Replaced] come next. Bit 4 (format level 11) means that a [Lineage]
// follows them: the distance of its ballot from the timestamp, the counter of its base and, unless that is 0, the 8 bytes of
// the actor. Bit 5 (format level 11) adds an [InheritedExpiry]: the actor and the counter of its origin, and the time of its
// renewal. Bit 6 (format level 11) adds an [Origin]: its two dots, and the distance of its timestamp from the sibling's.
//
// If a document has a history (format level 11), 0x10 is added to its policy byte, and the records precede its context. That and
// its ops then have a more compact form; see history_codec.go.
package causal

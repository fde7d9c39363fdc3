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
//
// Bit 2 of a sibling's flags (format level 8) means that the 8 bytes of [Sibling.CopyOf] follow its timestamp. Bit 3
// (format level 9) means that those of [Sibling.Replaced] come next.
package causal

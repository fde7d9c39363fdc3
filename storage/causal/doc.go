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

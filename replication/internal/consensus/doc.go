// Package consensus uses Paxos to agree on successive versions of the cluster state. Callers propose edits, and are
// notified of every decided state that this node adopts, whichever node proposed it.
//
// Each version is decided by one instance of single-decree Paxos (Lamport, "Paxos Made Simple", 2001, section 2). The
// voters of the instance for version v+1 are those listed in version v, and the value is the entire encoded state.
// There is no log: a node stores one cluster state, and the acceptor for its successor. When it adopts a newer state it
// discards that acceptor, and responds to requests for older instances with the newer state.
//
//	state v ──► instance v+1 ──decides──► state v+1 ──► instance v+2 ...
//	   │             ├ voters: those of state v
//	   │             ├ round: the highest that this node has proposed with
//	   │             └ acceptor: promised, accepted, value
//	   └ era, version, hash: the "base" in every message of the instance
//
// Data requests never wait for consensus: reading the current state is one atomic load.
//
// # Safety
//
//   - A node fsyncs its promises, its acceptances and the rounds of its own ballots before it sends any message that
//     depends on them (section 2.5 of the paper).
//   - An acceptor votes only on the successor of its current state, identified by era, version and hash. If it is
//     behind, it first fetches the proposer's state. If it is ahead, it responds with its own state. If only the hash
//     differs, it reports a conflict and raises an alarm.
//   - A proposer that discovers an accepted value completes that value first, and then reapplies its own edit to the
//     result.
//   - A voter that has accepted a value and sees no further progress proposes the value itself, so that the outcome is
//     learned without waiting for the next edit.
//   - Version 1 is not voted on. The node that bootstraps the cluster writes it.
//
// Paxos is unsafe if a voter's disk is rolled back while an instance is undecided. A node that detects a rollback stops
// voting through Options.Abstain.
//
// # Structure
//
// [Acceptor], [Round] and [LocalState] are pure: they have no I/O, clock or goroutines, and the simulation tests drive
// them directly. [Agent] connects them to a [Log], [Peers] and timers.
//
//	proposer                 each voter (including the proposer, if it is one)
//	   │ prepare(base, ballot) ──►  check base and ballot, fsync
//	   │ ◄── promise(accepted, value) | refused(promised) | document | conflict
//	   │ majority promised: value := the highest accepted value, else its own
//	   │ accept(base, ballot, value) ──►  check base and ballot, fsync
//	   │ ◄── accepted | refused(promised) | document | conflict
//	   │ majority accepted: fsync and install the value
//	   │ decided(value) ──► every member: fsync and install
//	   │ ◄── current
//
// # Wire format
//
// A message is one JSON object of at most [MaxMessage] bytes. Receivers ignore unknown fields and reject unknown kinds.
// On the wire, "document" is the encoded cluster state and "held" identifies the responder's current state. The state
// is sent as base64 because its hash covers its exact bytes, and JSON encoders may reformat embedded JSON.
//
//	┌──────────┬──────┬────────┬──────────┬──────────┬──────────┬──────┬────────┐
//	│ kind     │ base │ ballot │ promised │ accepted │ document │ held │ reason │
//	├──────────┼──────┼────────┼──────────┼──────────┼──────────┼──────┼────────┤
//	│ prepare  │  ●   │   ●    │          │          │          │      │        │
//	│ accept   │  ●   │   ●    │          │          │    ●     │      │        │
//	│ decided  │      │        │          │          │    ●     │      │        │
//	│ fetch    │  ○   │        │          │          │          │      │        │
//	│ create   │  ○   │        │          │          │          │      │        │
//	├──────────┼──────┼────────┼──────────┼──────────┼──────────┼──────┼────────┤
//	│ promise  │  ●   │   ●    │          │    ○     │    ○     │  ●   │        │
//	│ accepted │  ●   │   ●    │          │          │          │  ●   │        │
//	│ refused  │  ●   │   ●    │    ○     │          │          │  ○   │   ●    │
//	│ behind   │  ●   │   ●    │          │          │          │  ○   │        │
//	│ document │  ○   │   ○    │          │          │    ●     │  ●   │        │
//	│ current  │  ○   │        │          │          │          │  ○   │        │
//	│ conflict │  ○   │   ○    │          │          │          │  ●   │   ●    │
//	└──────────┴──────┴────────┴──────────┴──────────┴──────────┴──────┴────────┘
//	 ● required  ○ optional
//
//	wishes (optional, any kind): the buckets that the sender is waiting to auto-create
//	base, held: {"era":{"number":0,"random":7},"version":3,"hash":"32 hex digits"}
//	ballot, promised, accepted: {"round":1,"node":"16 hex digits"}
//
// From format level 3, an accept, decided or document message may have "delta" instead of "document", if the sender
// has the state that "base" names. A receiver that cannot apply the delta rejects the accept, or fetches the state.
//
//	┌────────────────────┬──────────────────────────────────────────────────────────────────────┐
//	│ hash of the result │ DEFLATE, repeated: offset in base, bytes to copy, n, n literal bytes │
//	│ 16 B               │                    uvarint         uvarint        uvarint            │
//	└────────────────────┴──────────────────────────────────────────────────────────────────────┘
//
// # Disk format
//
// A node stores the encoded cluster state verbatim, and separately one JSON acceptor record:
//
//	┌────────┬──────┬───────┬──────────┬──────────┬───────┐
//	│ format │ base │ round │ promised │ accepted │ value │
//	└────────┴──────┴───────┴──────────┴──────────┴───────┘
//
// A record whose base is older than the stored state belongs to a finished instance and is ignored. A record in an
// unknown format prevents the node from starting, because ignoring it could break a promise.
//
// # Loss of a majority
//
// If a majority of the voters is permanently lost, [Agent.Force] installs a state without a vote. It increments the
// state's era, a counter of such recoveries, and a higher era supersedes every state of a lower one. A node whose
// current state may contain decisions that the forced state lacks archives that state first.
package consensus

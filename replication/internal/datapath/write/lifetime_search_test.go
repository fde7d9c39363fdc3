//go:build long

package write

import (
	"slices"
	"testing"

	"github.com/hengedb/henge/internal/testutil/statespace"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/ring"
)

// These tests search every short history of one key's writes, expiries, renewals, repairs, hints and GC rounds, on three
// replicas and a fallback. They require that expiry and collection never lose or revive a write.
// lifetime_check_test.go has the properties.
//
// A step runs the product's decisions: a mutation with its follow-up or its proposal, an acceptor's vote, all of packages
// causal and document, and the choice, the digest and the result of a gc.Task.
//
// The model restates the code that does I/O: the order of a round's steps and the majority of the Reclaimer
// (lifetime_collection_test.go), a store's checks of epochs and generations (lifetime_model_test.go), which writes read
// first (lifetime_writes_test.go), and when a linearizable read needs no proposal (lifetime_register_test.go). It ignores
// the grace period and the threshold of obsolete actors, on which safety does not depend.
//
// It leaves out wrong clocks, power failures, rebalancing, conditions, older releases, and a round that overlaps the last
// step of another. No scope removes only some of the counters that a fold merges, which is known to leave the whole fold.
// The replicas raise their epochs in one step, and are compared in one step. Nodes 1 and 2 count as interchangeable, so run
// it with another order of actor IDs too.

// A lifetimeScope bounds the histories of one search. Repairs are unlimited.
type lifetimeScope struct {
	name          string
	isQuick       bool // it runs without HENGE_SEARCH too
	growsWhenFull bool // it has one more write at the full level

	bucket      ring.Bucket
	recreatedAs *ring.Bucket     // if set, the bucket may be dropped and created again, which node 0 learns late
	prefix      []*lifetimeWrite // on all replicas at the start, each by an actor that has since retired
	kinds       []*lifetimeWrite
	budget      lifetimeBudget

	isSloppy        bool // any node acknowledges a write, although it may have missed any other
	sharesHints     bool // the fallback can also send its hint and keep it, so that a later write has the same actor
	trimsOnlyActors bool // every trim has the replicas' first actors as its gc.Task.Coordinators
	usage           keyUsage
	reaches         gcAction      // if set, some history must have it, so that no change of a threshold makes the scope trivial
	fault           protocolFault // if set, the model has this bug
}

// A keyUsage says which tasks a GC round may have.
type keyUsage int

const (
	keyAtRest keyUsage = iota // any but a trim
	keyInUse                  // a trim
	keyInUseOrAtRest
)

// A lifetimeBudget is the number of steps of each kind that a history may have.
type lifetimeBudget struct {
	writes, ticks, rounds, reclaims, restarts int8

	messages  int8 // delayed messages, each of which can also become a hint
	failovers int8 // writes that two coordinators apply in direct succession
	retries   int8 // writes that repeat the first one, after any others; only in a sloppy scope with one kind
	proposals int8 // delayed proposals of a linearizable key
}

// lifetimeSubjects has the scopes of each test.
type lifetimeSubjects struct{ values, documents, folds, trims, registers []lifetimeScope }

func lifetimeScopes() (subjects lifetimeSubjects) {
	type writes = []*lifetimeWrite
	type budget = lifetimeBudget
	var (
		siblings  = ring.Bucket{Policy: ring.PolicySiblings}
		lww       = ring.Bucket{Policy: ring.PolicyLWW}
		fields    = ring.Bucket{Policy: ring.PolicyMerge}
		documents = ring.Bucket{Policy: ring.PolicyMerge, TTLScope: ring.TTLScopeDocument}
		registers = ring.Bucket{Policy: ring.PolicyLWW, Linearizable: true}

		put   = &lifetimeWrite{op: datapath.OpPut, body: `{"f":"$"}`}
		del   = &lifetimeWrite{op: datapath.OpDelete}
		loser = lifetimeWrite{op: datapath.OpPut, body: `"lost"`}.rival()
		edit  = &lifetimeWrite{op: datapath.OpPut, body: `{"f":"$"}`, isUpdate: true}
		renew = &lifetimeWrite{op: datapath.OpRenew}
		touch = &lifetimeWrite{op: datapath.OpMerge, body: `{}`}
		add   = &lifetimeWrite{op: datapath.OpMerge, body: `{"set":{"$":"$"}}`}
		setF  = &lifetimeWrite{op: datapath.OpMerge, body: `{"set":{"f":"$"}}`}
		setFG = &lifetimeWrite{op: datapath.OpMerge, body: `{"set":{"f":"$","g":"$"}}`}
		set8  = &lifetimeWrite{op: datapath.OpMerge, body: `{"set":{"$":{"a":1,"b":1,"c":1,"d":1,"e":1,"f":1,"g":1,"h":1}}}`}
		dropF = &lifetimeWrite{op: datapath.OpMerge, body: `{"drop":["f"]}`}
		dropG = &lifetimeWrite{op: datapath.OpMerge, body: `{"drop":["g"]}`}
		inc   = &lifetimeWrite{op: datapath.OpMerge, body: `{"inc":{"n":#}}`}
		reset = &lifetimeWrite{op: datapath.OpMerge, body: `{"set":{"n":0}}`}

		// These have the context of the client's read.
		keepN   = lifetimeWrite{op: datapath.OpPut, body: `{"n":@,"$":"$"}`}.withContext()
		changeN = lifetimeWrite{op: datapath.OpPut, body: `{"n":#00}`}.withContext()
		omitN   = lifetimeWrite{op: datapath.OpPut, body: `{"$":"$"}`}.withContext()
		dropN   = lifetimeWrite{op: datapath.OpMerge, body: `{"drop":["n"]}`}.withContext()
		edits   = writes{keepN, changeN, omitN, dropN, del.withContext()}

		counters         = slices.Repeat(writes{inc}, 5) // the fewest that GC folds
		expiringCounters = slices.Repeat(writes{inc.short()}, 5)
	)

	subjects.values = []lifetimeScope{
		{name: "siblings", bucket: siblings, reaches: gcPurge,
			prefix: writes{put}, kinds: writes{put, put.short(), del}, budget: budget{writes: 2, ticks: 1, rounds: 1, messages: 1, reclaims: 1}},
		{name: "siblings-hint", isQuick: true, growsWhenFull: true, bucket: siblings, reaches: gcPurge,
			prefix: writes{put}, kinds: writes{put, del}, budget: budget{writes: 2, rounds: 1, messages: 1}},
		{name: "siblings-context", bucket: siblings, reaches: gcPrune,
			prefix: writes{put}, kinds: writes{put, del, put.withContext(), del.withContext()}, budget: budget{writes: 3, rounds: 1}},
		{name: "siblings-sloppy", isQuick: true, bucket: siblings, isSloppy: true, reaches: gcReclaim,
			prefix: writes{put}, kinds: writes{put.short(), del}, budget: budget{writes: 2, ticks: 1, rounds: 1, reclaims: 1}},
		{name: "siblings-failover", isQuick: true, growsWhenFull: true, bucket: siblings, reaches: gcPurge,
			kinds: writes{put, put.short(), del}, budget: budget{writes: 2, ticks: 1, rounds: 1, failovers: 1}},
		{name: "siblings-loser", isQuick: true, bucket: siblings, reaches: gcPrune,
			prefix: writes{loser, put.rival()}, kinds: writes{put, del.withContext()}, budget: budget{writes: 1, rounds: 2, messages: 1}},
		{name: "siblings-loser-edits", bucket: siblings, isSloppy: true, reaches: gcPrune,
			prefix: writes{loser, put.rival()}, kinds: writes{put, del, put.withContext()}, budget: budget{writes: 2, rounds: 2}},
		{name: "siblings-loser-expired", isQuick: true, bucket: siblings, reaches: gcPurge,
			prefix: writes{loser, put.short().rival()}, kinds: writes{put, put.withContext()}, budget: budget{writes: 1, ticks: 1, rounds: 1, reclaims: 1}},
		{name: "siblings-loser-deleted", isQuick: true, bucket: siblings, reaches: gcPurge,
			prefix: writes{loser, del.rival()}, kinds: writes{put, put.withContext()}, budget: budget{writes: 1, rounds: 1, messages: 1}},

		{name: "lww", bucket: lww, reaches: gcReclaim,
			prefix: writes{put.short()}, kinds: writes{put.short(), del, renew.long()}, budget: budget{writes: 2, ticks: 1, rounds: 1, messages: 1, reclaims: 1}},
		{name: "lww-restart", bucket: lww, reaches: gcPurge,
			prefix: writes{put.short()}, kinds: writes{put.short(), del, renew.long(), renew}, budget: budget{writes: 2, ticks: 2, rounds: 2, restarts: 1}},
		{name: "lww-sloppy", bucket: lww, isSloppy: true, reaches: gcReclaim,
			prefix: writes{put.short()}, kinds: writes{put.short(), del, renew.short(), renew.long(), renew}, budget: budget{writes: 2, ticks: 1, rounds: 1, reclaims: 1}},
		{name: "lww-renewals", isQuick: true, bucket: lww, isSloppy: true, reaches: gcReclaim,
			prefix: writes{put.short()}, kinds: writes{renew.short(), renew.long(), renew}, budget: budget{writes: 3, ticks: 1, rounds: 1, reclaims: 1}},
		{name: "lww-updates", isQuick: true, growsWhenFull: true, bucket: lww, isSloppy: true,
			prefix: writes{put.short()}, kinds: writes{edit, renew.short(), renew.long(), renew}, budget: budget{writes: 3}},
		{name: "lww-updates-expiry", bucket: lww, isSloppy: true, reaches: gcPurge,
			prefix: writes{put.short()}, kinds: writes{edit, renew.short(), renew.long()}, budget: budget{writes: 3, ticks: 1, rounds: 1}},
		{name: "lww-updates-reclaim", isQuick: true, bucket: lww, isSloppy: true, reaches: gcReclaim,
			prefix: writes{put.short()}, kinds: writes{edit, renew.long()}, budget: budget{writes: 2, ticks: 1, reclaims: 2}},
		{name: "lww-updates-puts", bucket: lww, reaches: gcPurge,
			prefix: writes{put.short()}, kinds: writes{edit, put.short(), del, renew.long()}, budget: budget{writes: 3, ticks: 1, rounds: 1, failovers: 1}},
		{name: "lww-failover", isQuick: true, growsWhenFull: true, bucket: lww, reaches: gcPurge,
			prefix: writes{put.short()}, kinds: writes{put.short(), del, renew.short(), renew.long()}, budget: budget{writes: 2, ticks: 1, rounds: 1, failovers: 1}},

		{name: "recreated", isQuick: true, growsWhenFull: true, bucket: lww, recreatedAs: &lww, reaches: gcPurge,
			prefix: writes{put}, kinds: writes{put, del, renew.short()}, budget: budget{writes: 2, rounds: 1, messages: 1}},
		{name: "recreated-as-documents", isQuick: true, growsWhenFull: true, bucket: siblings, recreatedAs: &fields, reaches: gcPurge,
			kinds: writes{put, del}, budget: budget{writes: 2, rounds: 1, messages: 1}},
	}

	subjects.documents = []lifetimeScope{
		{name: "fields", bucket: fields, reaches: gcPurge,
			prefix: writes{setFG.short()}, kinds: writes{setF, put.short(), dropF, del, touch.long()}, budget: budget{writes: 2, ticks: 2, rounds: 2}},
		{name: "fields-sloppy", isQuick: true, bucket: fields, isSloppy: true,
			prefix: writes{setFG.short()}, kinds: writes{dropF, dropG, touch.long()}, budget: budget{writes: 3}},
		{name: "fields-context", isQuick: true, bucket: fields, isSloppy: true,
			prefix: writes{setF}, kinds: writes{add, set8, dropF.withContext()}, budget: budget{writes: 3}},
		{name: "fields-context-pruned", bucket: fields, isSloppy: true, reaches: gcPrune,
			prefix: writes{setFG, setFG, set8}, kinds: writes{add, dropG, dropF.withContext()}, budget: budget{writes: 2, rounds: 1}},
		{name: "counters", bucket: fields,
			kinds: writes{inc, inc.short(), inc.long(), touch.long()}, budget: budget{writes: 3, ticks: 1, restarts: 1}},
		{name: "counters-expiry", isQuick: true, bucket: fields,
			prefix: writes{inc.short()}, kinds: writes{inc, inc.long()}, budget: budget{writes: 2, ticks: 1}},

		{name: "documents", bucket: documents, reaches: gcPurge,
			prefix: writes{add.short()}, kinds: writes{add, add.short(), del, touch.long()}, budget: budget{writes: 2, ticks: 2, rounds: 2, restarts: 1}},
		{name: "documents-expired", isQuick: true, bucket: documents, reaches: gcPurge,
			prefix: writes{add.short()}, kinds: writes{add}, budget: budget{writes: 2, ticks: 1, rounds: 2}},
		{name: "documents-hint", bucket: documents, reaches: gcReclaim,
			prefix: writes{add.short()}, kinds: writes{add.short(), del, touch.long()}, budget: budget{writes: 2, ticks: 1, rounds: 1, messages: 1}},
		{name: "documents-late-renewal", isQuick: true, bucket: documents, isSloppy: true, reaches: gcReclaim,
			prefix: writes{add.short()}, kinds: writes{add.long(), touch.long()}, budget: budget{writes: 1, ticks: 1, rounds: 1}},
		{name: "documents-context", bucket: documents, reaches: gcPurge,
			prefix: writes{add.short()}, kinds: writes{add, put.short().withContext(), del.withContext(), touch.long()}, budget: budget{writes: 2, ticks: 2, rounds: 2}},
		{name: "documents-sloppy", bucket: documents, isSloppy: true, reaches: gcReclaim,
			prefix: writes{add.short()}, kinds: writes{add, add.short(), del, touch.long()}, budget: budget{writes: 2, ticks: 2, rounds: 1}},
		{name: "documents-concurrent", bucket: documents, isSloppy: true,
			prefix: writes{add.short()}, kinds: writes{add, add.short(), del}, budget: budget{writes: 3, ticks: 1}},
		{name: "documents-failover", bucket: documents,
			kinds: writes{add, add.short(), del}, budget: budget{writes: 3, ticks: 1, failovers: 1}},
		{name: "documents-pinned", isQuick: true, bucket: documents, reaches: gcPrune,
			prefix: writes{setFG.short()}, kinds: writes{setF.short(), dropF, touch.long()}, budget: budget{writes: 2, ticks: 1, rounds: 1, failovers: 1}},
	}

	subjects.folds = []lifetimeScope{
		{name: "fold", isQuick: true, growsWhenFull: true, bucket: fields, reaches: gcFold,
			prefix: counters, kinds: writes{inc, reset, del, touch.short()}, budget: budget{writes: 1, rounds: 2}},
		{name: "fold-hint", bucket: fields, reaches: gcFold,
			prefix: counters, kinds: writes{inc, reset, del}, budget: budget{writes: 2, rounds: 2, messages: 1}},
		{name: "fold-context", bucket: fields, reaches: gcFold,
			prefix: counters, kinds: writes{add, del.withContext()}, budget: budget{writes: 2, rounds: 2, restarts: 1}},
		{name: "fold-edits", isQuick: true, growsWhenFull: true, bucket: fields, reaches: gcFold,
			prefix: counters, kinds: edits, budget: budget{writes: 2, rounds: 2}},
		{name: "fold-edits-sloppy", isQuick: true, growsWhenFull: true, bucket: fields, isSloppy: true, reaches: gcFold,
			prefix: counters, kinds: edits, budget: budget{writes: 1, rounds: 2}},
		{name: "fold-sloppy", isQuick: true, growsWhenFull: true, bucket: fields, isSloppy: true, sharesHints: true, reaches: gcFold,
			prefix: counters, kinds: writes{inc}, budget: budget{writes: 2, rounds: 1, restarts: 1}},
		{name: "fold-documents", bucket: documents, reaches: gcFold,
			prefix: writes{inc, inc, inc, inc, inc.short()}, kinds: writes{inc, inc.short(), touch.long()}, budget: budget{writes: 2, ticks: 2, rounds: 2}},
	}

	subjects.trims = []lifetimeScope{
		{name: "siblings", isQuick: true, bucket: siblings, usage: keyInUse, reaches: gcTrim,
			prefix: writes{put}, kinds: writes{put, del, put.withContext()}, budget: budget{writes: 2, rounds: 1, messages: 1}},
		{name: "siblings-sloppy", isQuick: true, growsWhenFull: true, bucket: siblings, usage: keyInUse, isSloppy: true, reaches: gcTrim,
			prefix: writes{put}, kinds: writes{put, del}, budget: budget{writes: 2, rounds: 1}},
		{name: "siblings-edits", bucket: siblings, usage: keyInUseOrAtRest, isSloppy: true, reaches: gcTrim,
			prefix: writes{put, put}, kinds: writes{put, put.withContext(), del.withContext()}, budget: budget{writes: 2, rounds: 2}},
		{name: "siblings-failover", isQuick: true, growsWhenFull: true, bucket: siblings, usage: keyInUse, reaches: gcTrim,
			prefix: writes{put}, kinds: writes{put, put.burst()}, budget: budget{writes: 2, ticks: 1, rounds: 1, failovers: 1}},
		{name: "siblings-purged", bucket: siblings, usage: keyInUseOrAtRest, reaches: gcPurge,
			prefix: writes{put}, kinds: writes{put.burst(), del}, budget: budget{writes: 2, ticks: 1, rounds: 2, messages: 1}},
		{name: "lww", bucket: lww, usage: keyInUseOrAtRest, reaches: gcTrim,
			prefix: writes{put.long()}, kinds: writes{put.long().burst(), del, renew.long()}, budget: budget{writes: 2, ticks: 1, rounds: 2, messages: 1}},
		{name: "fields", isQuick: true, bucket: fields, usage: keyInUse, reaches: gcTrim,
			prefix: writes{setFG}, kinds: writes{setFG, dropF, put}, budget: budget{writes: 2, rounds: 1, messages: 1}},
		{name: "fields-edits", bucket: fields, usage: keyInUseOrAtRest, isSloppy: true, reaches: gcTrim,
			prefix: writes{inc, setFG, reset}, kinds: append(writes{setFG}, edits...), budget: budget{writes: 2, rounds: 1}},
		{name: "fields-failover", growsWhenFull: true, bucket: fields, usage: keyInUse, reaches: gcTrim,
			prefix: writes{setFG}, kinds: writes{setF, setFG.burst(), dropF}, budget: budget{writes: 2, ticks: 1, rounds: 1, failovers: 1}},

		{name: "actors", isQuick: true, bucket: siblings, usage: keyInUse, trimsOnlyActors: true, reaches: gcTrim,
			prefix: writes{put}, kinds: writes{put, del, put.withContext()}, budget: budget{writes: 2, rounds: 1, messages: 1}},
		{name: "actors-failover", bucket: siblings, usage: keyInUse, trimsOnlyActors: true, reaches: gcTrim,
			prefix: writes{put}, kinds: writes{put, put.burst()}, budget: budget{writes: 3, rounds: 1, restarts: 1, failovers: 1}},
		{name: "actors-fields", bucket: fields, usage: keyInUse, trimsOnlyActors: true, isSloppy: true, reaches: gcTrim,
			prefix: writes{inc, setFG}, kinds: writes{setFG.burst(), reset, keepN, dropN}, budget: budget{writes: 2, rounds: 1, restarts: 1}},
		{name: "actors-fold", bucket: fields, usage: keyInUseOrAtRest, trimsOnlyActors: true, reaches: gcTrim,
			prefix: counters, kinds: append(writes{reset}, edits...), budget: budget{writes: 2, rounds: 2}},
		{name: "actors-fold-sloppy", bucket: fields, usage: keyInUse, trimsOnlyActors: true, isSloppy: true, reaches: gcTrim,
			prefix: counters, kinds: append(writes{reset, del}, edits...), budget: budget{writes: 2, rounds: 2}},
		{name: "actors-fold-renewal", bucket: fields, usage: keyInUse, trimsOnlyActors: true, reaches: gcTrim,
			prefix: expiringCounters, kinds: writes{keepN.long(), touch.long(), dropN}, budget: budget{writes: 2, ticks: 1, rounds: 2}},
		{name: "actors-fold-hint", bucket: fields, usage: keyInUse, trimsOnlyActors: true, reaches: gcTrim,
			prefix: counters, kinds: writes{keepN, dropN, reset}, budget: budget{writes: 1, rounds: 3, messages: 1}},
		{name: "actors-lww", bucket: lww, usage: keyInUse, trimsOnlyActors: true, isSloppy: true, reaches: gcTrim,
			prefix: writes{put.long()}, kinds: writes{put.long().burst(), del, renew.long()}, budget: budget{writes: 2, rounds: 1, messages: 1}},

		{name: "counters", isQuick: true, growsWhenFull: true, bucket: fields, usage: keyInUse, reaches: gcFold,
			prefix: counters, kinds: writes{inc, reset, del}, budget: budget{writes: 2, rounds: 2}},
		{name: "counters-resting", bucket: fields, usage: keyInUseOrAtRest, reaches: gcFold,
			prefix: counters, kinds: writes{inc.burst(), reset, del}, budget: budget{writes: 2, rounds: 3}},
		{name: "counters-hint", bucket: fields, usage: keyInUse, reaches: gcFold,
			prefix: counters, kinds: writes{inc, reset}, budget: budget{writes: 2, rounds: 1, messages: 1}},
		{name: "counters-renewal", isQuick: true, growsWhenFull: true, bucket: fields, usage: keyInUse, reaches: gcFold,
			prefix: expiringCounters, kinds: writes{inc, inc.long(), touch.long()}, budget: budget{writes: 2, ticks: 1, rounds: 1}},
		{name: "counters-documents", bucket: documents, usage: keyInUseOrAtRest, reaches: gcFold,
			prefix: expiringCounters, kinds: writes{inc, inc.short(), touch.long()}, budget: budget{writes: 2, ticks: 1, rounds: 2}},
		{name: "counters-sloppy", isQuick: true, growsWhenFull: true, bucket: fields, usage: keyInUse, isSloppy: true, sharesHints: true, reaches: gcFold,
			prefix: counters, kinds: writes{inc}, budget: budget{writes: 2, ticks: 1, rounds: 1, restarts: 1}},
		{name: "counters-failover", growsWhenFull: true, bucket: fields, usage: keyInUse, reaches: gcFold,
			prefix: counters, kinds: writes{inc, inc.burst()}, budget: budget{writes: 2, ticks: 1, rounds: 1, restarts: 1, failovers: 1}},
		{name: "counters-edits", isQuick: true, growsWhenFull: true, bucket: fields, usage: keyInUse, reaches: gcFold,
			prefix: counters, kinds: edits, budget: budget{writes: 2, rounds: 2}},
		{name: "counters-edits-increments", bucket: fields, usage: keyInUse, reaches: gcFold,
			prefix: counters, kinds: writes{inc, keepN}, budget: budget{writes: 3, rounds: 2}},
		{name: "counters-edits-hint", bucket: fields, usage: keyInUse, reaches: gcFold,
			prefix: counters, kinds: writes{keepN, changeN}, budget: budget{writes: 2, rounds: 2, messages: 1}},
		{name: "counters-edits-sloppy", isQuick: true, growsWhenFull: true, bucket: fields, usage: keyInUse, isSloppy: true, reaches: gcFold,
			prefix: counters, kinds: append(writes{inc}, edits...), budget: budget{writes: 1, rounds: 2}},
		{name: "counters-edits-renewal", bucket: fields, usage: keyInUse, reaches: gcFold,
			prefix: expiringCounters, kinds: writes{keepN, keepN.short(), keepN.long(), touch.long()}, budget: budget{writes: 2, ticks: 1, rounds: 1}},
		{name: "counters-edits-documents", bucket: documents, usage: keyInUseOrAtRest, reaches: gcFold,
			prefix: expiringCounters, kinds: writes{keepN.long(), changeN.long(), dropN}, budget: budget{writes: 2, ticks: 1, rounds: 2}},
		{name: "counters-evicted", bucket: fields, usage: keyInUse, isSloppy: true, sharesHints: true, reaches: gcFold,
			prefix: counters, kinds: writes{inc, add.burst()}, budget: budget{writes: 3, rounds: 1}},
		{name: "counters-retry", isQuick: true, bucket: fields, usage: keyInUse, isSloppy: true, reaches: gcFold,
			prefix: counters, kinds: writes{inc}, budget: budget{writes: 3, rounds: 1, retries: 1}},
	}

	subjects.registers = []lifetimeScope{
		{name: "expiry", bucket: registers, reaches: gcReclaim,
			prefix: writes{put.short()}, kinds: writes{put.short(), renew.long()}, budget: budget{writes: 2, ticks: 1, rounds: 1, reclaims: 1, proposals: 1}},
		{name: "renewal", isQuick: true, growsWhenFull: true, bucket: registers, reaches: gcPurge,
			prefix: writes{put.short()}, kinds: writes{renew.long()}, budget: budget{writes: 1, ticks: 1, rounds: 2, proposals: 1}},
		{name: "delete", bucket: registers, reaches: gcPurge,
			prefix: writes{put}, kinds: writes{put, del, renew.long()}, budget: budget{writes: 2, rounds: 1, restarts: 1, proposals: 1}},
		{name: "rivals", isQuick: true, bucket: registers, reaches: gcPurge,
			prefix: writes{put}, kinds: writes{del, renew}, budget: budget{writes: 2, rounds: 1, proposals: 2}},
		{name: "context", isQuick: true, growsWhenFull: true, bucket: registers, reaches: gcPurge,
			prefix: writes{put}, kinds: writes{put, del, put.withContext(), del.withContext()}, budget: budget{writes: 2, rounds: 1}},
		{name: "context-delayed", bucket: registers, reaches: gcPurge,
			prefix: writes{put}, kinds: writes{del, renew, put.withContext(), del.withContext()}, budget: budget{writes: 2, rounds: 1, proposals: 1}},
		{name: "hint", bucket: registers, reaches: gcPurge,
			prefix: writes{put}, kinds: writes{put, del}, budget: budget{writes: 2, rounds: 1, messages: 1, proposals: 1}},
	}
	return subjects
}

func TestSearch_ValueLifetimes(t *testing.T) { searchLifetimes(t, lifetimeScopes().values) }

func TestSearch_DocumentLifetimes(t *testing.T) { searchLifetimes(t, lifetimeScopes().documents) }

func TestSearch_RegisterLifetimes(t *testing.T) { searchLifetimes(t, lifetimeScopes().registers) }

func TestSearch_Folds(t *testing.T) { searchLifetimes(t, lifetimeScopes().folds) }

func TestSearch_Trims(t *testing.T) { searchLifetimes(t, lifetimeScopes().trims) }

// scopesAtDepth returns the scopes that this run searches, with their budgets.
func scopesAtDepth(scopes []lifetimeScope) (selected []lifetimeScope) {
	depth := statespace.Depth()
	for _, sc := range scopes {
		if depth == statespace.Quick && !sc.isQuick {
			continue
		}
		if depth != statespace.Quick && sc.growsWhenFull {
			sc.budget.writes++
		}
		if depth == statespace.Deeper {
			sc.budget.writes++
		}
		selected = append(selected, sc)
	}
	return selected
}

func searchLifetimes(t *testing.T, scopes []lifetimeScope) {
	for _, sc := range scopesAtDepth(scopes) {
		t.Run(sc.name, func(t *testing.T) {
			t.Parallel()
			s := newLifetimeSearch(t, sc)
			s.model().Explore().Report(t)
			if sc.reaches != "" && !s.hasReachedAction {
				t.Errorf("no history has a %s", sc.reaches)
			}
		})
	}
}

// A protocolFault is a bug in a part of the protocol that the model restates, which no mutant of the product can reach.
type protocolFault string

const (
	ignoresHints          protocolFault = "ignores hints"
	ignoresEpochs         protocolFault = "ignores epochs"
	skipsFirstComparison  protocolFault = "skips the first comparison"
	skipsSecondComparison protocolFault = "skips the second comparison"
	skipsLockedComparison protocolFault = "skips the comparison under the key lock"
	readsExpiredValue     protocolFault = "reads an expired value without a proposal"
)

// Each restated rule is necessary, so the search must find a violation without it.
func TestSearch_FindsFaultsOfCollection(t *testing.T) {
	subjects := lifetimeScopes()
	scopes := slices.Concat(subjects.values, subjects.documents, subjects.registers)
	for _, tc := range []struct {
		fault protocolFault
		scope string
	}{
		{ignoresHints, "siblings-hint"},
		{ignoresEpochs, "siblings-hint"},
		{skipsFirstComparison, "siblings-hint"},
		{skipsSecondComparison, "documents-late-renewal"},
		{skipsLockedComparison, "siblings-hint"},
		{readsExpiredValue, "renewal"},
	} {
		t.Run(string(tc.fault), func(t *testing.T) {
			sc := scopes[slices.IndexFunc(scopes, func(sc lifetimeScope) bool { return sc.name == tc.scope })]
			sc.fault = tc.fault

			verdict, states := newLifetimeSearch(t, sc).model().FindAny()
			t.Logf("found %q after %d states", verdict.Cause, states)
			if verdict.Cause == "" {
				t.Errorf("scope %s has no violation", sc.name)
			}
		})
	}
}

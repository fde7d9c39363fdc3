package rebalance_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/statespace"
)

// A protocol is the kind of write that a search makes. All writes are to one key.
type protocol string

const (
	strictPuts protocol = "strict"
	sloppyPuts protocol = "sloppy"
	creates    protocol = "creates"   // If-None-Match: * in a last-write-wins bucket
	registers  protocol = "registers" // each write appends its name to the value of a linearizable key
)

func (p protocol) hasBallots() bool { return p == creates || p == registers }

// counts has the steps whose number is bounded in a history.
type counts struct {
	writes, retries, repairs, restarts uint8
	reverts, amends, leases            uint8
}

// A scope bounds a search.
type scope struct {
	depth    statespace.Level
	protocol protocol
	// moves lists the replica sets in turn. "abd-c" also decommissions c, and "abd!c" expels it.
	moves string
	limit counts

	hasDownNode bool // at each change of phase, the driver may consider any one node down
	splitsCopy  bool // a source is read in one step, and merged in a later one

	// These leave out a rule that the search copies. See TestSearch_LayoutsWithoutRule.
	keepsVotes, ignoresLeases bool
}

func (c scope) String() string {
	name := string(c.protocol) + "/" + strings.ReplaceAll(c.moves, " ", ">")
	for _, limit := range []struct {
		name  string
		count uint8
	}{
		{"writes", c.limit.writes}, {"retries", c.limit.retries}, {"repairs", c.limit.repairs}, {"restarts", c.limit.restarts},
		{"reverts", c.limit.reverts}, {"amends", c.limit.amends}, {"leases", c.limit.leases},
	} {
		if limit.count > 0 {
			name += fmt.Sprintf(",%s=%d", limit.name, limit.count)
		}
	}

	if c.hasDownNode {
		name += ",down"
	}
	if c.splitsCopy {
		name += ",split"
	}
	return name
}

func layoutScopes() (scopes []scope) {
	const quick, full, deeper = statespace.Quick, statespace.Full, statespace.Deeper
	add := func(depth statespace.Level, c scope, moves ...string) {
		c.depth = depth
		for _, c.moves = range moves {
			scopes = append(scopes, c)
		}
	}
	withDown := func(p protocol, limit counts) scope { return scope{protocol: p, limit: limit, hasDownNode: true} }

	reverted := withDown(strictPuts, counts{writes: 1, repairs: 1, reverts: 1})
	add(quick, reverted, "abc abd", "abc ade", "a abc", "ab abc", "abc a", "abc ab", "abc abd-c", "abc abd!c")
	add(full, withDown(strictPuts, counts{writes: 1}), "abc abcde", "abcde abc")
	add(deeper, reverted, "abc abcde", "abcde abc")
	add(full, withDown(strictPuts, counts{writes: 1, reverts: 1, amends: 1}), "abc abd", "abc abd-c", "abc abd abc")
	add(quick, withDown(strictPuts, counts{writes: 1, leases: 1, reverts: 1}), "abc abd")
	add(full, withDown(strictPuts, counts{writes: 1, leases: 1, reverts: 1}), "abc ade", "abc a", "abc abd!c")
	add(full, withDown(strictPuts, counts{writes: 1, leases: 1, amends: 1}), "abc abd")

	add(quick, withDown(sloppyPuts, counts{writes: 1, reverts: 1}), "abc abd-c", "abc abd!c")
	add(deeper, withDown(sloppyPuts, counts{writes: 1, amends: 1}), "abc abd-c")

	for _, p := range []protocol{creates, registers} {
		add(quick, withDown(p, counts{writes: 2}), "a abc", "abc a", "abc abd!c")
		add(full, withDown(p, counts{writes: 2}), "abc ab", "abc abd", "abc a abc", "abc ab a")
		add(full, withDown(p, counts{writes: 2, reverts: 1}), "abc a", "a abc")
		add(full, withDown(p, counts{writes: 2, restarts: 1}), "a b", "a abc")
		add(full, scope{protocol: p, limit: counts{writes: 2}, hasDownNode: true, splitsCopy: true}, "abc abd")
		add(deeper, scope{protocol: p, limit: counts{writes: 2, restarts: 1}}, "abc abd")
	}
	add(full, withDown(creates, counts{writes: 2}), "abc abd abc")
	add(full, withDown(creates, counts{writes: 2, reverts: 1}), "abc abd")
	add(deeper, withDown(registers, counts{writes: 2}), "abc abd abc")
	add(deeper, withDown(registers, counts{writes: 2, reverts: 1}), "abc abd")
	add(full, withDown(creates, counts{writes: 2, retries: 1}), "a b", "a abc")
	add(full, withDown(registers, counts{writes: 3}), "a b", "a abc")
	return scopes
}

// One partition moves among five nodes, a to e, while its key is written. In every history:
//
//  1. No acknowledged write is lost, and at most one of two creates is acknowledged.
//  2. Each read quorum that passes rule R3, under any version of the cluster state, includes every acknowledged strict
//     write. So does a read under a lease.
//  3. The values of a linearizable key that writes, gets and scans return form one chain, and no get is stale.
//
// A message arrives any number of times, at any time, or never. A coordinator can be on any version of the cluster state
// that is not older than the last one that it has used.
//
// These decisions are the product's own:
//
//	the cluster states       ring.State: ApplySteps, Advance, Reverted, Amended, Completed
//	the changes of phase     NextEdit and Copiers
//	rule R3                  background.CheckOwnership
//	the quorums              placement.ResolveRead and ResolveWrite, List.MemberFor, quorum.Round, ballot.Decide
//	the votes of a scan      ballot.IsChosen
//	the targets of a hint    handoff.ResolveTargets
//	promises and votes       ballot.Acceptor with Export and Import, ballot.Proposer, ballot.VoteIn
//	merging objects          causal.Join and Object.WithoutVote
//
// These are copied, because in the product they are sequences of I/O. The tests on whole nodes check them:
//
//	the order of a write's phases, and the votes that a get compares    package write
//	the places where rule R3 is checked, most of which inline it        packages replica, read and write
//	what a copy and a drop transfer, and the withdrawal of votes        transfer.go and votes.go
//	what a report contains, and that it waits for leases                report.go
//	when a lease is granted, and which acks wait for it                 package lease
//	when a hint is stored and deleted                                   packages write and handoff
//	the floor of promises after a restart                               package replica
//
// The search skips states in four ways:
//
//   - A node learns a cluster state only when a step needs it, because knowing less only lets it accept more.
//   - A phase ends on a smallest set of reports, for the same reason (driverSteps).
//   - A ballot is prepared at no more replicas than its majorities need (prepare).
//   - Reads are no steps. Every read that could succeed is checked in every state, so its responses are simultaneous.
//
// It leaves out garbage collection, unsynced data, forced layouts, the consensus itself, documents and the retries of
// plain writes. The scope, not ring.Assign, chooses the target of each change.
//
// search_world_test.go defines a state, and search_tables_test.go the values that it refers to. The steps are in
// search_layout_test.go, search_background_test.go, search_writes_test.go and search_ballots_test.go, and the verdicts
// in search_check_test.go.
func TestSearch_Layouts(t *testing.T) {
	for _, c := range layoutScopes() {
		if c.depth > statespace.Depth() {
			continue
		}
		t.Run(c.String(), func(t *testing.T) {
			s := newSearch(t, c)
			s.explore().Report(t)
			if !s.hasFinished {
				t.Error("no history has acknowledged a write and completed all changes")
			}
		})
	}
}

// No mutant of the product can reach the rules that the search copies, so this test shows that it depends on them.
func TestSearch_LayoutsWithoutRule(t *testing.T) {
	for cause, c := range map[string]scope{
		lostRegisterValue: {protocol: registers, moves: "abc a", limit: counts{writes: 2}, hasDownNode: true, keepsVotes: true},
		staleLeasedRead:   {protocol: strictPuts, moves: "abc abd", limit: counts{writes: 1, leases: 1}, hasDownNode: true, ignoresLeases: true},
	} {
		if result := newSearch(t, c).explore(); result.Findings[statespace.Verdict{Cause: cause}] == nil {
			t.Errorf("%v: none of %d states has the verdict %q", c, result.States, cause)
		}
	}
}

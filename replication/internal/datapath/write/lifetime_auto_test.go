//go:build long

package write

import (
	"hash/maphash"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/statespace"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/ring"
)

// This file extends the search of lifetimes to the TTL scope "auto".

func automaticScopes() (sequential, concurrent []lifetimeScope) {
	type writes = []*lifetimeWrite
	type budget = lifetimeBudget
	var (
		auto        = ring.Bucket{Policy: ring.PolicyMerge, TTLScope: ring.TTLScopeAuto}
		withDefault = ring.Bucket{Policy: ring.PolicyMerge, TTLScope: ring.TTLScopeAuto, TTLMillis: lifetimeLongTTL.Milliseconds()}

		put   = &lifetimeWrite{op: datapath.OpPut, body: `{"f":"$"}`}
		del   = &lifetimeWrite{op: datapath.OpDelete}
		touch = &lifetimeWrite{op: datapath.OpMerge, body: `{}`}
		add   = &lifetimeWrite{op: datapath.OpMerge, body: `{"set":{"$":"$"}}`}
		inc   = &lifetimeWrite{op: datapath.OpMerge, body: `{"inc":{"n":#}}`}
	)

	sequential = []lifetimeScope{
		{name: "cart", isQuick: true, bucket: auto, reaches: gcPurge,
			prefix: writes{put.short()}, kinds: writes{add, add.long(), touch.long()}, budget: budget{writes: 2, ticks: 1, rounds: 2}},
		{name: "deleted", isQuick: true, growsWhenFull: true, bucket: auto, reaches: gcPurge,
			prefix: writes{put.short()}, kinds: writes{add.short(), touch.long(), del}, budget: budget{writes: 2, ticks: 1, rounds: 1}},
		{name: "counters", bucket: auto,
			prefix: writes{put.long()}, kinds: writes{inc, inc.short(), inc.long()}, budget: budget{writes: 3, ticks: 1}},
		{name: "failover", bucket: auto,
			prefix: writes{put.short()}, kinds: writes{add.short(), add.long(), put}, budget: budget{writes: 2, ticks: 1, failovers: 1}},
		{name: "default", isQuick: true, bucket: withDefault, reaches: gcPurge,
			kinds: writes{add, add.short(), del}, budget: budget{writes: 2, ticks: 1, rounds: 1}},
	}

	concurrent = []lifetimeScope{
		{name: "missed-renewal", isQuick: true, growsWhenFull: true, bucket: auto, isSloppy: true,
			prefix: writes{put.short()}, kinds: writes{add.short(), add.long(), touch.long(), put}, budget: budget{writes: 2, ticks: 1}},
		{name: "missed-document", isQuick: true, growsWhenFull: true, bucket: withDefault, isSloppy: true,
			kinds: writes{add, add.short(), add.long()}, budget: budget{writes: 2, ticks: 1}},
		{name: "older-than-default", isQuick: true, growsWhenFull: true, bucket: withDefault, isSloppy: true,
			prefix: writes{add.beforeDefault()}, kinds: writes{add.short(), add.long()}, budget: budget{writes: 2, ticks: 1}},
		{name: "missed-renewal-collected", bucket: auto, isSloppy: true, reaches: gcReclaim,
			prefix: writes{put.short()}, kinds: writes{add.short(), add.long()}, budget: budget{writes: 2, ticks: 1, rounds: 1}},
	}
	return sequential, concurrent
}

// beforeDefault returns a write of the prefix that is from before the bucket had its scope and its default TTL.
func (w lifetimeWrite) beforeDefault() *lifetimeWrite {
	w.isBeforeDefault = true
	return &w
}

// applyAutomaticScope completes the mutation of a write in the scope "auto", as Path.setExpiry and Path.newMutation would.
func (s *lifetimeSearch) applyAutomaticScope(in lifetimeInput, m mutation) mutation {
	switch {
	case m.bucket.TTLScope != ring.TTLScopeAuto:
		return m
	case in.kind.isBeforeDefault:
		m.bucket.TTLScope = ""
		m.bucket.TTLMillis = 0
	case in.kind.ttl == 0 && m.bucket.TTLMillis != 0 && !m.req.isDelete():
		m.req.expiry = timeOfWrite(in.now, in.index).UnixMilli() + m.bucket.TTLMillis
	}

	m.req.hasTTLOfEdits = in.kind.hasTTLOfEdits()
	m.isFallback = in.actor >= lifetimeHintActor
	m.mayBeStale = s.isSloppy && in.kind.op == datapath.OpPut
	return m
}

func (w lifetimeWrite) hasTTLOfEdits() bool {
	return w.ttl != 0 && w.op == datapath.OpMerge && w.body != `{}`
}

// An automaticState is a state, and whether the step that has led to it violates the invariant in document_expiry.go.
type automaticState struct {
	lifetimeState
	hasShortenedLife bool
}

// shortensLife reports whether a step is an update whose TTL ends an earlier write's value sooner, once the nodes converge. The
// two TTLs of the search differ by more than half, so a bucket's default allows no exception.
func (s *lifetimeSearch) shortensLife(before, after *lifetimeState) bool {
	if after.written == before.written || !after.latestKind.hasTTLOfEdits() {
		return false
	}

	old := s.converge(before, lifetimeLeader).actual
	next := s.converge(after, lifetimeLeader).actual
	for tick := before.now; tick <= before.now+2; tick++ {
		for _, name := range lifetimeNames {
			if strings.Contains(s.show(old, tick), name) && !strings.Contains(s.show(next, tick), name) {
				return true
			}
		}
	}
	return false
}

// Writes in sequence have the result of a single server, whatever GC has done in between.
func TestSearch_AutomaticScopeInSequence(t *testing.T) {
	sequential, _ := automaticScopes()
	searchLifetimes(t, sequential)
}

// Whatever its coordinator has missed, the TTL of an update deletes no field that the update does not write.
func TestSearch_AutomaticScope(t *testing.T) {
	_, concurrent := automaticScopes()
	for _, sc := range scopesAtDepth(concurrent) {
		t.Run(sc.name, func(t *testing.T) {
			t.Parallel()
			s := newLifetimeSearch(t, sc)
			base := s.model()
			seed := maphash.MakeSeed()

			statespace.Model[automaticState]{
				Initial: automaticState{lifetimeState: base.Initial},
				Next: func(st automaticState, visit func(automaticState)) {
					base.Next(st.lifetimeState, func(next lifetimeState) {
						visit(automaticState{next, s.shortensLife(&st.lifetimeState, &next)})
					})
				},
				Key: func(st automaticState) uint64 {
					return base.Key(st.lifetimeState) ^ maphash.Comparable(seed, st.hasShortenedLife)
				},
				Check: func(st automaticState) statespace.Verdict {
					if st.hasShortenedLife {
						return statespace.Verdict{Cause: "the TTL of an update deletes a field that it does not write"}
					}
					return base.Check(st.lifetimeState)
				},
				Describe: func(st automaticState) string { return base.Describe(st.lifetimeState) },
			}.Explore().Report(t)

			if sc.reaches != "" && !s.hasReachedAction {
				t.Errorf("no history has a %s", sc.reaches)
			}
		})
	}
}

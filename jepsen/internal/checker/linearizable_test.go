package checker

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/jepsen/internal/history"
)

func TestLinearizable_Verdicts(t *testing.T) {
	var manyUnknown strings.Builder
	for i := range 40 {
		fmt.Fprintf(&manyUnknown, "put u%d info\nupdate key=counter info\n", i)
	}

	// No read depends on these renewals, so the search must not try each subset of them before it finds the stale read.
	unknownRenewals := "put a\n"
	for i := range 30 {
		unknownRenewals += fmt.Sprintf("renew expires=%d info\nget a\n", 10_000+i)
	}

	checkAll := func(h history.History) Result {
		for i := range h {
			h[i].Linearizable = true
		}
		return Linearizable(h)
	}
	runCases(t, checkAll, map[string]struct {
		script string
		want   Verdict
	}{
		"sequential":                    {"put a\n get a\n put b tagged saw=a\n get b\n delete d\n get", Valid},
		"stale read":                    {"put a\n put b\n get a", Invalid},
		"siblings":                      {"put a\n put b info\n get a,b", Invalid},
		"unknown write appears late":    {"put a\n put b info\n get a\n get b", Valid},
		"unknown write disappears":      {"put a\n put b info\n get b\n get a", Invalid},
		"unknown write applied twice":   {"put a info\n get a\n put b\n get a", Invalid},
		"rejected write appears":        {"put a fail err=quorum\n get a", Invalid},
		"two winners":                   {"put a\n put b tagged saw=a\n put c tagged saw=a", Invalid},
		"true condition fails":          {"put a\n put b tagged saw=a fail err=precondition_failed", Invalid},
		"condition observes unknown":    {"put a\n put b info\n put c tagged saw=a fail err=precondition_failed\n get b", Valid},
		"observed write disappears":     {"put a\n put b info\n put c tagged saw=a fail err=precondition_failed\n get a", Invalid},
		"expires":                       {"put a expires=18\n get a\n get\n put b tagged", Valid},
		"expires early":                 {"put a expires=100\n get", Invalid},
		"expires late":                  {"put a expires=10\n get a\n get a", Invalid},
		"expired value returns":         {"put a expires=15 info\n get a\n get\n get a", Invalid},
		"renewed":                       {"put a expires=18\n renew expires=100\n get a\n get a", Valid},
		"kept alive by unknown renewal": {"put a expires=18\n renew expires=100 info\n get key=other\n renew expires=200", Valid},
		"renewed after expiry":          {"put a expires=18\n get key=other\n get key=other\n renew expires=200", Invalid},
		"renewal lost":                  {"put a expires=18\n renew expires=100\n get", Invalid},
		"renewal misses the value":      {"put a\n renew expires=100 fail err=not_found", Invalid},
		"counter":                       {"update shows=1\n update info\n update info\n update shows=3\n get 4", Valid},
		"increment lost":                {"update shows=1\n update shows=1", Invalid},
		"increment applied twice":       {"update info\n update shows=3", Invalid},
		"many unknown, one applied":     {manyUnknown.String() + "get u20\n get u20\n get 7 key=counter", Valid},
		"many unknown, one repeated":    {manyUnknown.String() + "get u20\n get u3\n get u20", Invalid},
		"many unknown renewals":         {unknownRenewals + "put b\n get a", Invalid},
	})
}

// The anomaly is the stale read, not the write that it has missed.
func TestLinearizable_NamesStaleRead(t *testing.T) {
	h := parseScript(t, "put a\n put b\n get b\n get a\n get b")
	var ops []*registerOp
	for _, pair := range h.Pairs() {
		ops = append(ops, &registerOp{Pair: pair})
	}

	if verdict, op := linearize(ops, len(h)); verdict != porcupine.Illegal || op != ops[3] {
		t.Errorf("the verdict is %s, for %+v", verdict, op)
	}
}

// Writes pile up while a key has no majority. The search must not try each subset of them before a concurrent read.
func TestLinearizable_ManyConcurrentWrites(t *testing.T) {
	const puts = 30
	newOp := func(f history.F, value string, invoked, returned int) *registerOp {
		return &registerOp{
			Invoke: history.Op{F: f, Value: value, Index: invoked},
			End:    history.Op{Type: history.OK, Values: []string{value}, Index: returned}}
	}

	for _, found := range [][]string{{"0"}, nil} {
		var ops []*registerOp
		for i := range puts {
			ops = append(ops, newOp(history.Put, fmt.Sprint(i), i, 2*puts+i))
		}
		read := newOp(history.Get, "", puts, puts+1)
		read.End.Values = found

		if verdict, _ := linearize(append(ops, read), 3*puts); verdict != porcupine.Ok {
			t.Errorf("with a read of %q, the verdict is %s", found, verdict)
		}
	}
}

// Each order of puts and renewals with unknown outcomes leaves another expiry, so the search cannot try them all.
func TestLinearizable_ManyUnknownWrites(t *testing.T) {
	const writes = 60
	var ops []*registerOp
	for i := range writes {
		invoke := history.Op{F: history.Put, Value: fmt.Sprint(i), Index: i, Expires: time.Duration(100 + i)}
		invoke.KeepsExpiry = i%3 == 1
		if i%3 == 2 {
			invoke.F = history.Renew
		}
		ops = append(ops, &registerOp{Invoke: invoke, End: history.Op{Type: history.Info}})
	}

	read := history.Pair{
		Invoke: history.Op{F: history.Get, Index: writes},
		End:    history.Op{Type: history.OK, Values: []string{"3"}, Index: writes + 1, Expires: 103},
	}
	ops = append(ops, &registerOp{Pair: read})
	ops[1].Invoke.Value = "3" // written twice, so that its observers do not guide the search

	if verdict, _ := linearize(ops, writes+2); verdict != porcupine.Ok {
		t.Errorf("the verdict is %s", verdict)
	}
}

// Only one renewal explains a read, and a search among all writes with unknown outcomes would use it too early.
func TestLinearizable_OneUnknownRenewalIsNeeded(t *testing.T) {
	var ops []*registerOp
	add := func(invoke, end history.Op) {
		invoke.Index, end.Index = 2*len(ops), 2*len(ops)+1
		ops = append(ops, &registerOp{Invoke: invoke, End: end})
	}
	unknown, ok := history.Op{Type: history.Info}, history.Op{Type: history.OK}

	add(history.Op{F: history.Put, Value: "first"}, ok)
	add(history.Op{F: history.Renew, Expires: 100}, unknown)
	for i := range 40 {
		add(history.Op{F: history.Renew, Expires: time.Duration(200 + i)}, unknown)
		add(history.Op{F: history.Put, Value: fmt.Sprint(i), KeepsExpiry: true}, ok)
	}
	add(history.Op{F: history.Put, Value: "last"}, ok)
	add(history.Op{F: history.Get}, history.Op{Type: history.OK, Values: []string{"last"}, Expires: 100})

	if verdict, _ := linearize(ops, 2*len(ops)); verdict != porcupine.Ok {
		t.Errorf("the verdict is %s", verdict)
	}
}

// The orders that the search skips never change its verdict.
func TestLinearizable_AgreesWithExhaustiveSearch(t *testing.T) {
	compareWithExhaustiveSearch(t, history.Get, history.Put, history.Delete, history.Renew, history.Update)
}

// The same holds for counters that only grow, for which the search skips more.
func TestLinearizable_CountersAgreeWithExhaustiveSearch(t *testing.T) {
	compareWithExhaustiveSearch(t, history.Get, history.Update)
}

func compareWithExhaustiveSearch(t *testing.T, kinds ...history.F) {
	histories := seeds.Count(t, 20_000)
	valid := 0
	for seed := range uint64(histories) {
		ops, end := drawRegisterOps(rand.New(rand.NewPCG(seed, 0)), kinds)
		want := hasLinearization(register{}, ops)
		if got, _ := linearize(ops, end); (got == porcupine.Ok) != want {
			t.Fatalf("seed %d: the verdict is %s, but the exhaustive search returned %t", seed, got, want)
		}
		if want {
			valid++
		}
	}

	if valid < histories/10 || valid > histories*9/10 {
		t.Errorf("%d of %d histories are valid, so one verdict is hardly tested", valid, histories)
	}
}

// drawRegisterOps returns overlapping operations with arbitrary results, and the end of their history.
func drawRegisterOps(r *rand.Rand, kinds []history.F) (ops []*registerOp, end int) {
	const count = 7
	outcomes := []history.Type{history.OK, history.Info, history.Info, history.Fail}
	values := [][]string{nil, {"1"}, {"2"}}

	for i := range count {
		invoke := history.Op{F: kinds[r.IntN(len(kinds))], Index: 100 * i, T: time.Duration(100 * i)}
		invoke.Value = []string{"1", "2", "unobserved"}[r.IntN(3)]
		invoke.Saw = values[r.IntN(len(values))]
		invoke.Tagged = r.IntN(2) == 0
		invoke.KeepsExpiry = r.IntN(4) == 0
		if r.IntN(2) == 0 {
			invoke.Expires = invoke.T + time.Duration(1+r.IntN(300))
		}

		returned := invoke.Index + 100*r.IntN(3) + 1 + i
		response := history.Op{Type: outcomes[r.IntN(len(outcomes))], Index: returned, T: time.Duration(returned)}
		response.Values = values[r.IntN(len(values))]
		if response.Type == history.Fail && invoke.F != history.Get && invoke.F != history.Update {
			response.Err = "precondition_failed"
		}

		if op := (&registerOp{Invoke: invoke, End: response}); op.isRelevant() {
			ops = append(ops, op)
		}
	}
	return ops, 100 * (count + 3)
}

// hasLinearization tries every order of ops that agrees with real time, with every subset of the unknown ones.
func hasLinearization(current register, ops []*registerOp) bool {
	if !slices.ContainsFunc(ops, func(op *registerOp) bool { return !op.isUnknown() }) {
		return true
	}

	for i, op := range ops {
		mustPrecede := func(other *registerOp) bool { return !other.isUnknown() && other.End.Index < op.Invoke.Index }
		if slices.ContainsFunc(ops, mustPrecede) {
			continue
		}
		for _, after := range op.results(current) {
			if hasLinearization(after, slices.Concat(ops[:i], ops[i+1:])) {
				return true
			}
		}
	}
	return false
}

// A burst of concurrent puts has too many orders to try, so it must not be searched because of what surrounds it: a slow
// put that only a failed condition has observed, and a renewal with an unknown outcome that a read has.
func TestLinearizable_BurstBetweenIndirectObservations(t *testing.T) {
	var ops []*registerOp
	add := func(invoked, returned int, invoke, end history.Op) {
		invoke.Index, end.Index = invoked, returned
		ops = append(ops, &registerOp{Invoke: invoke, End: end})
	}
	ok := history.Op{Type: history.OK}

	add(1, 6, history.Op{F: history.Put, Value: "slow"}, ok)
	add(2, 3, history.Op{F: history.Put, Value: "fast"}, ok)
	add(4, 5, history.Op{F: history.Delete}, ok)
	add(7, 8, history.Op{F: history.Put, Value: "create", Tagged: true}, history.Op{Type: history.Fail, Err: "precondition_failed"})
	add(9, 10, history.Op{F: history.Delete}, ok)

	for i := range 30 {
		add(100+i, 200+i, history.Op{F: history.Put, Value: fmt.Sprint(i)}, ok)
	}
	add(150, 151, history.Op{F: history.Get}, ok)

	add(300, 301, history.Op{F: history.Put, Value: "last"}, ok)
	add(302, 303, history.Op{F: history.Renew, Expires: time.Hour}, history.Op{Type: history.Info})
	add(304, 305, history.Op{F: history.Get}, history.Op{Type: history.OK, Values: []string{"last"}, Expires: time.Hour})

	if verdict, _ := linearize(ops, 400); verdict != porcupine.Ok {
		t.Errorf("the verdict is %s", verdict)
	}
}

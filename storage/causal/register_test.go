package causal

import (
	"encoding/binary"
	"reflect"
	"testing"
	"time"
)

func numberedOp(n int) (op OpID) {
	binary.BigEndian.PutUint64(op[:], uint64(n))
	return op
}

// A request is either in the history or not claimed to be remembered, whichever limit evicts it.
func TestRegister_History(t *testing.T) {
	for name, interval := range map[string]time.Duration{"count": time.Millisecond, "age": time.Second} {
		var r RegisterState
		epoch := time.UnixMilli(1_000_000)
		startOf := func(n int) time.Time { return epoch.Add(time.Duration(n) * interval) }

		const last = MaxHistory + 10
		for n := range last + 1 {
			r = r.Record(Outcome{Start: StampOf(startOf(n)), Op: numberedOp(n)}, startOf(n))
		}

		if want := min(MaxHistory, int(HistoryWindow/interval)+1); len(r.History) != want {
			t.Errorf("%s: %d entries, want %d", name, len(r.History), want)
		}
		for n := range last + 1 {
			if has := r.Has(numberedOp(n)); has != r.Remembers(StampOf(startOf(n)), startOf(last)) {
				t.Fatalf("%s: request %d: Has is %t, but Remembers is not", name, n, has)
			}
		}
	}
}

func TestRegister_Encoding(t *testing.T) {
	plain := (*Object)(nil).Put(Write{Dot: Dot{1, 1}, Stamp: 5, Policy: LWW, Generation: 2, Value: []byte("v")})
	register := RegisterState{Ballot: 7, Acceptor: 8, Forgotten: 3, History: []Outcome{{4, numberedOp(1)}}}
	encoded := plain.WithRegister(register).Append(nil)

	decoded, err := Decode(encoded)
	if err != nil || !reflect.DeepEqual(*decoded.Register, register) {
		t.Fatalf("decoded %+v, %v", decoded, err)
	}
	for n := range encoded {
		if _, err := Decode(encoded[:n]); err == nil {
			t.Errorf("the first %d bytes were accepted", n)
		}
	}

	// Replicas agree regardless of who has accepted their copies, but not under different ballots.
	digest := func(r RegisterState) Digest { return plain.WithRegister(r).Digest(nil, "b", "k") }
	if digest(RegisterState{Ballot: 7, Acceptor: 1}) != digest(RegisterState{Ballot: 7, Acceptor: 2}) {
		t.Error("the digest depends on the acceptor")
	}
	if digest(RegisterState{Ballot: 7}) == digest(RegisterState{Ballot: 8}) {
		t.Error("the digest ignores the ballot")
	}
}

package consensus

import (
	"bytes"
	"encoding/json"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

func TestRespond_AllCases(t *testing.T) {
	state := firstState(t, 4).Clone()
	state.Voters = []ring.NodeID{1, 2, 3}
	first, err := state.Seal()
	if err != nil {
		t.Fatal(err)
	}
	second := successorWithBucket(t, first, "b")
	other := successorWithBucket(t, first, "c").Name()
	voter := LocalState{Self: 1, Current: second, Acceptor: Acceptor{Promised: ballot(5, 2)}}
	none, outsider, alarmed := LocalState{Self: 1}, voter, voter
	outsider.Self, alarmed.Alarm = 4, "conflicting cluster states"
	prepare := func(base ring.Name, b Ballot) Message { return Message{Kind: KindPrepare, Base: base, Ballot: b} }

	for name, c := range map[string]struct {
		s      LocalState
		from   ring.NodeID
		m      Message
		want   Kind
		reason string
		save   bool
	}{
		"higher prepare is promised and persisted": {voter, 3, prepare(second.Name(), ballot(6, 3)), KindPromise, "", true},
		"duplicate prepare needs no write":         {voter, 2, prepare(second.Name(), ballot(5, 2)), KindPromise, "", false},
		"lower prepare is rejected":                {voter, 3, prepare(second.Name(), ballot(4, 3)), KindRejected, "a higher ballot was promised", false},
		"accept is persisted":                      {voter, 2, Message{Kind: KindAccept, Base: second.Name(), Ballot: ballot(5, 2), State: []byte("v")}, KindAccepted, "", true},
		"stale proposer receives the newer state":  {voter, 3, prepare(first.Name(), ballot(6, 3)), KindState, "", false},
		"stale voter is behind":                    {LocalState{Self: 1, Current: first}, 3, prepare(second.Name(), ballot(6, 3)), KindBehind, "", false},
		"voter without a state is behind":          {none, 3, prepare(first.Name(), ballot(6, 3)), KindBehind, "", false},
		"conflicting base raises the alarm":        {voter, 3, prepare(other, ballot(6, 3)), KindConflict, "conflicting cluster states", false},
		"no vote during an alarm":                  {alarmed, 3, prepare(second.Name(), ballot(6, 3)), KindRejected, "conflicting cluster states", false},
		"non-member is rejected":                   {voter, 9, prepare(second.Name(), ballot(6, 9)), KindRejected, "is not a member", false},
		"ballot of another node is rejected":       {voter, 3, prepare(second.Name(), ballot(6, 2)), KindRejected, "was sent by another node", false},
		"non-voter rejects":                        {outsider, 3, prepare(second.Name(), ballot(6, 3)), KindRejected, "not a voter", false},
		"fetch with the current base":              {voter, 9, Message{Kind: KindFetch, Base: second.Name()}, KindCurrent, "", false},
		"fetch without a base":                     {voter, 9, Message{Kind: KindFetch}, KindState, "", false},
		"fetch during an alarm":                    {alarmed, 3, Message{Kind: KindFetch, Base: first.Name()}, KindState, "", false},
	} {
		t.Run(name, func(t *testing.T) {
			next, resp, save := c.s.Respond(c.from, c.m)
			if resp.Kind != c.want || save != c.save || !strings.Contains(resp.Reason, c.reason) {
				t.Errorf("%s (%s), save %v; want %s (%s), save %v", resp.Kind, resp.Reason, save, c.want, c.reason, c.save)
			}
			if resp.Current != c.s.Name() || resp.Base != c.m.Base || resp.Ballot != c.m.Ballot {
				t.Errorf("response has base %s, ballot %s, current %s", resp.Base, resp.Ballot, resp.Current)
			}
			if (next.Alarm != "") != (c.s.Alarm != "" || c.want == KindConflict) {
				t.Errorf("alarm %q", next.Alarm)
			}
		})
	}
}

func TestAlarm_ClearedOnlyByHigherEra(t *testing.T) {
	first := firstState(t, 3)
	s := LocalState{Self: 1, Current: first, Alarm: "conflicting cluster states"}
	if next, newer, err := s.Adopt(successorWithBucket(t, first, "b")); newer || err == nil || next.Alarm == "" {
		t.Errorf("successor during an alarm: %v, %v, alarm %q", newer, err, next.Alarm)
	}
	forced := first.Clone()
	forced.Era = ring.Era{Number: 1, Random: 9}
	forced, err := forced.Seal()
	if err != nil {
		t.Fatal(err)
	}
	if next, newer, err := s.Adopt(forced); !newer || err != nil || next.Alarm != "" {
		t.Errorf("forced state: %v, %v, alarm %q", newer, err, next.Alarm)
	}
	again := forced.Clone()
	again.Era.Random++
	again, err = again.Seal()
	if err != nil {
		t.Fatal(err)
	}
	if next, _, err := (LocalState{Self: 1, Current: forced}).Adopt(again); err == nil || next.Alarm == "" {
		t.Errorf("same era forced twice: %v, alarm %q", err, next.Alarm)
	}
}

// If the first cluster state arrives while an accept request is being handled, the request's value must not be accepted
// without validation.
func TestAgent_NoAcceptWithoutState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first := firstState(t, 3)
		w := newTestCluster(t, 1, nil)
		w.logs[1].setFaults(time.Second, nil)
		go func() {
			if err := w.agent(1).Adopt(t.Context(), first.Raw()); err != nil {
				t.Error(err)
			}
		}()
		synctest.Wait() // the state is being persisted and is not visible yet
		m := Message{Kind: KindAccept, Base: first.Name(), Ballot: ballot(1, 2), State: []byte("invalid state")}
		resp, err := w.agent(1).handleMessage(t.Context(), 2, m)
		if err != nil || resp.Kind == KindAccepted {
			t.Errorf("%s to %q: %v", resp.Kind, m.State, err)
		}
		time.Sleep(time.Minute)
	})
}

// votedState returns a state that sets every field of the acceptor record.
func votedState(t *testing.T) LocalState {
	t.Helper()
	first := firstState(t, 3)
	return LocalState{Self: 1, Current: first, Round: 5, Acceptor: Acceptor{
		Promised: Ballot{Round: 4, Node: 3}, Accepted: Ballot{Round: 2, Node: 2}, Value: []byte(`{"format":1}`),
	}}
}

func TestRecord_Golden(t *testing.T) {
	s := votedState(t)
	b := must.Get(s.Record())(t)
	if want := encodeRecord(t, s, func(*acceptorRecord) {}); !bytes.Equal(b, want) {
		t.Errorf("the record is %s, want %s", b, want)
	}
	checkGolden(t, "record.golden", append(encodeRecord(t, s, func(r *acceptorRecord) { r.Base = testBase }), '\n'))
	back := must.Get(Restore(1, s.Current.Raw(), b))(t)
	if back.Name() != s.Name() || back.Round != s.Round {
		t.Errorf("restored %s and round %d, want %s and %d", back.Name(), back.Round, s.Name(), s.Round)
	}
	if diff := cmp.Diff(s.Acceptor, back.Acceptor); diff != "" {
		t.Errorf("acceptor does not round-trip (-saved +restored):\n%s", diff)
	}
}

// encodeRecord encodes the acceptor record of s after applying change to it.
func encodeRecord(t *testing.T, s LocalState, change func(*acceptorRecord)) []byte {
	t.Helper()
	r := acceptorRecord{Format: recordFormat, Base: s.Name(), Round: s.Round, Acceptor: s.Acceptor}
	change(&r)
	return must.Get(json.Marshal(r))(t)
}

func TestRestore_RejectsInvalidRecords(t *testing.T) {
	s := votedState(t)
	rawState := s.Current.Raw()
	for name, c := range map[string]struct {
		document, saved []byte
		want            string
	}{
		"invalid cluster state":          {[]byte(`{"format":1}`), nil, "cluster state"},
		"invalid JSON":                   {rawState, []byte(`{"format":`), "acceptor"},
		"newer format":                   {rawState, encodeRecord(t, s, func(r *acceptorRecord) { r.Format++ }), "this version reads 1 to 1"},
		"missing format":                 {rawState, encodeRecord(t, s, func(r *acceptorRecord) { r.Format = 0 }), "acceptor format 0"},
		"record without a cluster state": {nil, encodeRecord(t, s, func(*acceptorRecord) {}), "an fsynced write was lost"},
		"record of a later version":      {rawState, encodeRecord(t, s, func(r *acceptorRecord) { r.Base.Version++ }), "an fsynced write was lost"},
		"record of a later era":          {rawState, encodeRecord(t, s, func(r *acceptorRecord) { r.Base.Era.Number++ }), "an fsynced write was lost"},
		"record of a conflicting state":  {rawState, encodeRecord(t, s, func(r *acceptorRecord) { r.Base.Hash[0]++ }), "an fsynced write was lost"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := Restore(1, c.document, c.saved)
			if !errors.Is(err, ErrBadRecord) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want ErrRecord and %q", err, c.want)
			}
		})
	}
}

func TestRestore_IgnoresStaleRecord(t *testing.T) {
	s := votedState(t)
	b := must.Get(s.Record())(t)
	back, err := Restore(1, successorWithBucket(t, s.Current, "b").Raw(), b)
	if err != nil || back.Round != 0 || !back.Acceptor.Promised.IsZero() {
		t.Errorf("restored round %d and %+v, %v; want the finished instance to be ignored", back.Round, back.Acceptor, err)
	}
}

func FuzzRestore(f *testing.F) {
	first := firstState(f, 3)
	f.Add([]byte(nil), []byte(nil))
	f.Add(first.Raw(), []byte(`{"format":1,"base":{"era":{"number":0,"random":42},"version":1,"hash":"00"},"round":3}`))
	b := must.Get(LocalState{Self: 1, Current: first, Round: 2, Acceptor: Acceptor{Promised: testBallot}}.Record())(f)
	f.Add(first.Raw(), b)
	f.Fuzz(func(t *testing.T, document, saved []byte) {
		s, err := Restore(1, document, saved)
		if err != nil {
			if !errors.Is(err, ErrBadRecord) {
				t.Errorf("%v does not match ErrRecord", err)
			}
			return
		}
		again := must.Get(s.Record())(t)
		var current []byte
		if s.Current != nil {
			current = s.Current.Raw()
		}
		back, err := Restore(1, current, again)
		if err != nil || back.Name() != s.Name() || back.Round != s.Round || back.Acceptor.Promised != s.Acceptor.Promised {
			t.Errorf("saved %+v, restored %+v: %v", s, back, err)
		}
	})
}

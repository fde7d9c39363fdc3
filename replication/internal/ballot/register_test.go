package ballot

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage/causal"
)

// runRegister runs a step of a script whose name begins with "register". Each write appends its name to the value of a
// linearizable key, so that a value shows the chain of proposals that it derives from:
//
//	X ballot 10   start an attempt of X with a ballot of at least 10; returns the ballot
//	X promise b   first phase at b; returns ok or outranked
//	X accept b    second phase at b; returns for or against
//	a vote        returns the ballot that a reports to a read, or none
//	a purge       collect a's copy
//
// The other steps are those of TestProtocol_Scripts.
func (s *script) runRegister(subject, verb string, args []string) string {
	switch verb {
	case "ballot":
		w := s.write(subject)
		w.read = nil
		b := w.proposer.BeginRegister(stampAt(must.Get(strconv.Atoi(args[0]))(s.t)))
		return fmt.Sprint(b.Stamp.Time().UnixMilli())
	case "promise":
		return resultOf(s.write(subject).promiseRegister(s.node(args[0])))
	case "accept":
		return s.write(subject).acceptRegister(s.node(args[0]))
	case "vote":
		n := s.node(subject)
		if vote := VoteIn(n.object, n.id); vote != NoVote {
			return fmt.Sprint(vote.Time().UnixMilli())
		}
		return "none"
	case "purge":
		s.node(subject).object = nil
		return "ok"
	}
	return s.run(subject, verb, args)
}

func (w *write) promiseRegister(n *node) error {
	w.proposer.ObserveRival(n.acceptor.PromiseRegister(testKey, w.proposer.Ballot().Stamp))
	w.read = causal.Join(w.read, n.object)
	return w.proposer.CheckPromises(w.read)
}

func (w *write) acceptRegister(n *node) string {
	value := w.name
	if w.read != nil {
		value = string(w.read.Siblings[0].Value) + value
	}

	// Timestamps fall with the alphabet, so that last-write-wins would choose the wrong value.
	version := causal.Write{
		Dot: causal.Dot{Actor: causal.Actor(w.name[0]), Counter: 1}, Stamp: stampAt(int('z' - w.name[0])),
		Policy: causal.LWW, Value: []byte(value),
	}
	proposal := (*causal.Object)(nil).Put(version).WithRegister(causal.RegisterState{Ballot: w.proposer.Ballot().Stamp})

	accepted := n.acceptor.Accept(testKey, n.id, proposal, n.object)
	if accepted == nil {
		return "against"
	}
	n.object = accepted
	return "for"
}

// A proposer whose clock is behind exceeds its rival by more after each loss, up to a limit.
func TestProposer_StepDoubles(t *testing.T) {
	var p Proposer
	p.BeginRegister(stampAt(1))
	for i, step := range []int{1, 16, 32, 64, 128, 256, 256} {
		rival := 1000 * (i + 1)
		p.ObserveRival(stampAt(rival))
		if got := p.BeginRegister(stampAt(1)).Stamp; got != stampAt(rival+step) {
			t.Errorf("after a loss to %d the ballot is %d, want %d", rival, got.Time().UnixMilli(), rival+step)
		}
	}
}

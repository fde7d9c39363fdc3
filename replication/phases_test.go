package replication

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/datapath/write"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
)

// phasedWrite is an attempt of a write whose phases a test runs one by one.
type phasedWrite struct {
	w       *write.Operation
	attempt write.Attempt
}

// beginAttempt validates a write, and makes n its coordinator.
func (n *testNode) beginAttempt(t *testing.T, op string, key storage.Key, value string, o request.WriteOptions) phasedWrite {
	t.Helper()
	w := must.Get(n.writes.Begin(t.Context(), nil, op, key, []byte(value), o))(t)
	return phasedWrite{w, must.Get(n.writes.NewAttempt(w))(t)}
}

// prepareWrite runs the first phase of a write. Other requests to the key do not wait for the rest.
func (n *testNode) prepareWrite(t *testing.T, op string, key storage.Key, value string, o request.WriteOptions) phasedWrite {
	t.Helper()
	p := n.beginAttempt(t, op, key, value, o)
	err := p.attempt.Prepare(t.Context(), p.w)
	p.attempt.Close()
	if errors.Is(err, placement.ErrOutranked) {
		err = p.attempt.Prepare(t.Context(), p.w)
		p.attempt.Close()
	}
	must.Do(t, err)
	return p
}

// storeLocally stores the write on its coordinator alone, as if that had crashed before sending it.
func (p phasedWrite) storeLocally(t *testing.T) error {
	defer settle()
	return p.attempt.Store(t.Context(), p.w)
}

func (p phasedWrite) commit(t *testing.T) (request.Receipt, error) {
	ctx, cancel := context.WithTimeout(t.Context(), p.w.Params.Timeout)
	defer cancel()
	defer p.attempt.Close()
	return write.Commit(ctx, p.attempt, p.w)
}

// Two coordinators that cannot reach each other race to create a key. Each script gives the order in which their
// prepares and proposals reach the third replica. In every order at most one succeeds, and the key keeps its value.
func TestScript_TwoCoordinators(t *testing.T) {
	for _, script := range []string{
		"a.prepare a.propose b.prepare",
		"a.prepare b.prepare a.propose b.propose",
		"a.prepare b.prepare b.propose a.propose",
		"b.prepare a.prepare a.propose b.propose",
		"b.prepare a.prepare b.propose a.propose",
		"b.prepare b.propose a.prepare",
	} {
		t.Run(script, func(t *testing.T) {
			inUpdateCluster(t, 3, func(t *testing.T, c *cluster, key storage.Key, p []*testNode) {
				key.Key = "new"
				c.splitNetwork(p[:1], p[1:2])

				// b starts later, and so has the higher ballot.
				holds := map[string]*testcluster.Hold{}
				winners := make(chan string, 2)
				var wg sync.WaitGroup
				for i, name := range []string{"a", "b"} {
					holds[name+".prepare"] = p[i].machine.Hold(message.MethodPrepare)
					holds[name+".propose"] = p[i].machine.Hold(message.MethodJoin)
					wg.Go(func() {
						if _, err := p[i].coordinateHere(t, key, name, createOnce(name)); err == nil {
							winners <- name
						}
					})
					holds[name+".prepare"].Await()
				}

				for step := range strings.FieldsSeq(script) {
					holds[step].Await()
					holds[step].Release()
					settle()
				}
				for _, hold := range holds {
					hold.Release()
				}
				wg.Wait()

				c.healAround(p[0], p[1])
				switch len(winners) {
				case 1:
					p[2].expectValues(t, key, <-winners)
				case 2:
					t.Error("both writes succeeded")
				default: // the third replica has stored the lower ballot first, and voted against both
					isTie := strings.HasPrefix(script, "a.prepare b.prepare a") || strings.HasPrefix(script, "b.prepare a.prepare b")
					if !isTie || p[2].isLinearizable(key) {
						t.Error("neither write succeeded")
					}
				}
			})
		})
	}
}

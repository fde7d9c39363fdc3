package write_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/internal/testcluster"
	"github.com/hengedb/henge/storage"
)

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
			nodetest.RunWithUpdates(t, 3, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				key.Key = "new"
				c.SplitNetwork(p[:1], p[1:2])

				// b starts later, and so has the higher ballot.
				holds := map[string]*testcluster.Hold{}
				winners := make(chan string, 2)
				var wg sync.WaitGroup
				for i, name := range []string{"a", "b"} {
					holds[name+".prepare"] = p[i].Machine.Hold(message.MethodPrepare)
					holds[name+".propose"] = p[i].Machine.Hold(message.MethodJoin)
					wg.Go(func() {
						if _, err := p[i].CoordinateHere(t, key, name, nodetest.CreateOnce(name)); err == nil {
							winners <- name
						}
					})
					holds[name+".prepare"].Await()
				}

				for step := range strings.FieldsSeq(script) {
					holds[step].Await()
					holds[step].Release()
					nodetest.Settle()
				}
				for _, hold := range holds {
					hold.Release()
				}
				wg.Wait()

				c.HealAround(p[0], p[1])
				switch len(winners) {
				case 1:
					p[2].ExpectValues(t, key, <-winners)
				case 2:
					t.Error("both writes succeeded")
				default: // the third replica has stored the lower ballot first, and voted against both
					isTie := strings.HasPrefix(script, "a.prepare b.prepare a") || strings.HasPrefix(script, "b.prepare a.prepare b")
					if !isTie || p[2].IsLinearizable(key) {
						t.Error("neither write succeeded")
					}
				}
			})
		})
	}
}

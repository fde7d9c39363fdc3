package sim

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

func recoverWithMembers(t *testing.T, l *Lab, want string) {
	t.Helper()
	must.Do(t, l.Recover(t.Context()))

	var names []string
	for _, n := range l.Members() {
		names = append(names, n.Name())
		must.Do(t, n.Process().CheckJoined())
	}
	if got := strings.Join(names, " "); got != want {
		t.Fatalf("the members are %s, want %s", got, want)
	}
}

// The lab follows the cluster as it replaces a dead member, takes it back, and lets another leave. The returning node
// needs a restart to start over, after which its application runs.
func TestAutoManage_LabFollowsCluster(t *testing.T) {
	must.SkipUnlessLong(t)
	withLab(t, Options{Nodes: 3, Spares: 1, Seed: 1, AutoManage: true}, func(t *testing.T, l *Lab) {
		var running atomic.Int64
		l.StartApp(func(ctx context.Context, _ *henge.Node) {
			running.Add(1)
			<-ctx.Done()
			running.Add(-1)
		})

		l.Node("n3").PowerOff(0)
		must.Do(t, l.Node("n4").Start(t.Context()))
		time.Sleep(2 * removeAfter)
		recoverWithMembers(t, l, "n1 n2 n4")

		must.Do(t, l.Node("n3").Start(t.Context()))
		recoverWithMembers(t, l, "n1 n2 n3 n4")
		if got := running.Load(); got != 4 {
			t.Errorf("%d applications are running, want 4", got)
		}

		must.Do(t, l.Node("n1").Process().Leave(t.Context()))
		recoverWithMembers(t, l, "n2 n3 n4")
	})
}

// InjectFaults loses a machine in some seeds, and returns a cluster of the same size that has every acknowledged key.
func TestAutoManage_InjectFaultsLosesMachines(t *testing.T) {
	must.SkipUnlessLong(t)
	for name, spares := range map[string]int{"same name": 0, "spare": 1} {
		t.Run(name, func(t *testing.T) {
			replaced := 0
			TestSeeds(t, Options{Nodes: 3, Spares: spares, Seed: 1, AutoManage: true}, 4, func(t *testing.T, l *Lab) {
				original := make(map[string]bool)
				for _, n := range l.Members() {
					original[n.Process().ID().String()] = true
				}

				var acknowledged sync.Map
				l.StartApp(func(ctx context.Context, node *henge.Node) {
					for sleep(ctx, 2*time.Second) {
						key := fmt.Sprint(node.ID(), "-", l.Now())
						if _, err := node.Bucket("default").Put(ctx, key, nil, henge.WriteOptions{}); err == nil && ctx.Err() == nil {
							acknowledged.Store(key, true)
						}
					}
				})
				must.Do(t, l.InjectFaults(t.Context(), 30*time.Second))

				members := l.Members()
				if len(members) != 3 {
					t.Fatalf("%d members, want 3", len(members))
				}
				for _, n := range members {
					if !original[n.Process().ID().String()] {
						replaced++
					}
				}
				for key := range acknowledged.Range {
					must.Get(members[0].Process().Bucket("default").Get(t.Context(), fmt.Sprint(key), henge.ReadOptions{}))(t)
				}
			})
			if replaced == 0 {
				t.Error("no seed has lost a machine")
			}
		})
	}
}

package write_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

const (
	oldValue    = `{"old":1}`
	shortWindow = 20 * time.Millisecond
)

// missPut stores a value through p[1] while the key's coordinator is cut off, and then lets that reach only p[2]. This is
// the state in the middle of a rolling restart.
func missPut(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node, value string) {
	t.Helper()
	c.MissWrite(p, func() {
		must.Get(p[1].Put(t.Context(), key.Bucket, key.Key, []byte(value), request.WriteOptions{}))(t)
	})
}

// putSlowly sends a first attempt whose replication begins only after its deadline, and after meanwhile has returned.
func putSlowly(t *testing.T, n *nodetest.Node, key storage.Key, meanwhile func()) error {
	replication := n.Machine.Hold(message.MethodJoin)
	result := make(chan error)
	go func() { result <- n.PutRetried(t, key, n.AttemptWithin(shortWindow)) }()
	replication.Await()

	time.Sleep(2 * shortWindow)
	meanwhile()
	replication.Release()
	return <-result
}

// inPolicies runs f in a cluster of three nodes for each of the conflict policies.
func inPolicies(t *testing.T, policies []string, f func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node)) {
	for _, policy := range policies {
		t.Run(policy, func(t *testing.T) { nodetest.RunWithLatency(t, 3, policy, f) })
	}
}

var (
	causalPolicies = []string{ring.PolicySiblings, ring.PolicyMerge}
	allPolicies    = []string{ring.PolicySiblings, ring.PolicyMerge, ring.PolicyLWW}
)

// A put replaces the value that its coordinator had missed, even if it learns of that after its deadline, and even if
// that value's clock was ahead.
func TestMissedVersion_ReportedAfterDeadline(t *testing.T) {
	for _, ahead := range []time.Duration{0, 30 * time.Second} {
		inPolicies(t, allPolicies, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			p[1].SetClockOffset(ahead)
			missPut(t, c, key, p, oldValue)
			must.Do(t, putSlowly(t, p[0], key, func() {}))

			c.HealAround(p[0], p[1])
			p[2].ExpectValues(t, key, nodetest.RetriedValue)
		})
	}
}

// After the deadline, a retry may have been acknowledged by nodes that the coordinator cannot reach. The writes since
// then must survive.
func TestMissedVersion_LaterWriteSurvives(t *testing.T) {
	for _, policy := range allPolicies {
		nodetest.RunWithLatency(t, 3, policy, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			nothing := p[0].MustMiss(t, key.Bucket, key.Key)
			missPut(t, c, key, p, `{}`)
			must.Do(t, putSlowly(t, p[0], key, func() {
				must.Get(p[1].CoordinateHere(t, key, nodetest.LaterValue, request.WriteOptions{Context: nothing}))(t)
			}))
			c.HealAround(p[0], p[1])

			var got []string
			for _, s := range must.Get(p[2].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{R: request.All}))(t).Siblings {
				got = append(got, string(s.Data))
			}
			slices.Sort(got)
			want := map[string][]string{
				ring.PolicySiblings: {nodetest.LaterValue, nodetest.RetriedValue}, ring.PolicyMerge: {`{"later":1,"x":1}`}, ring.PolicyLWW: {nodetest.LaterValue},
			}[policy]
			if !slices.Equal(got, want) {
				t.Errorf("%s: the key has the values %q, want %q", policy, got, want)
			}
		})
	}
}

// A coordinator that cannot read the version that it has missed does not acknowledge the put.
func TestMissedVersion_FailedReadIsNoSuccess(t *testing.T) {
	nodetest.RunWithLatency(t, 3, ring.PolicySiblings, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		missPut(t, c, key, p, oldValue)
		defer p[0].Machine.Hold(message.MethodRead).Release()
		err := p[0].PutRetried(t, key, p[0].AttemptWithin(shortWindow))
		if !request.Retryable(err) || request.OutcomeOf(err) != request.Unknown {
			t.Errorf("the put returned %v, want a retryable error with the outcome unknown", err)
		}
	})
}

// putAlone stores a first attempt on a coordinator that is cut off from p[2], and so learns of no missed version.
func putAlone(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node, value string) {
	t.Helper()
	c.Disconnect(p[0], p[2])
	must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte(value), request.WriteOptions{OpID: nodetest.FirstAttempt.OpID, W: 1}))(t)
	c.Reconnect(p[0], p[2])
}

// A retry finds its put applied, and replaces the version that the first attempt had missed, on whichever node it runs.
func TestMissedVersion_RetryReplacesIt(t *testing.T) {
	for _, via := range []int{0, 2} {
		inPolicies(t, causalPolicies, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			missPut(t, c, key, p, oldValue)
			putAlone(t, c, key, p, nodetest.RetriedValue)
			c.HealAround(p[0], p[1])

			must.Get(p[via].CoordinateHere(t, key, nodetest.RetriedValue, nodetest.RetryAttempt))(t)
			p[1].ExpectValues(t, key, nodetest.RetriedValue)
			p[1].Overwrite(t, key, 1)
			p[1].ExpectValues(t, key, nodetest.LaterValue)
		})
	}
}

// A replica reports the missed version even if the put has reached it by another route first, such as read repair.
func TestMissedVersion_ReplicaHasPutAlready(t *testing.T) {
	inPolicies(t, causalPolicies, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		missPut(t, c, key, p, oldValue)
		must.Do(t, putSlowly(t, p[0], key, func() {
			stored := must.Get(p[0].Store.Read(t.Context(), key))(t)
			must.Get(p[2].Replica.JoinLocal(t.Context(), key, stored, storage.KindJoin))(t)
		}))

		c.HealAround(p[0], p[1])
		p[2].ExpectValues(t, key, nodetest.RetriedValue)
	})
}

// A put replaces the missed version even if a GC round makes its coordinator resend an object that has merged it.
func TestMissedVersion_ResentAfterGC(t *testing.T) {
	inPolicies(t, causalPolicies, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		missPut(t, c, key, p, oldValue)
		must.Do(t, putSlowly(t, p[0], key, func() {
			missed := must.Get(p[2].Store.Read(t.Context(), key))(t)
			must.Get(p[0].Replica.JoinLocal(t.Context(), key, missed, storage.KindJoin))(t)

			partition := key.Position().Partition(p[2].Agent.ClusterState().Partitions)
			must.Do(t, p[2].Store.Epochs.Change(t.Context(), []ring.Partition{partition}, func(_ ring.Partition, e storage.Epochs) (storage.Epochs, bool) {
				e.Raised = causal.Epoch{Number: 1, Round: 1}
				return e, true
			}))
		}))

		c.HealAround(p[0], p[1])
		p[2].ExpectValues(t, key, nodetest.RetriedValue)
	})
}

// A put of a document keeps the entries of the fields that it finds unchanged. If the missed write has changed or removed
// one of them, the put's retry must write it again.
func TestMissedVersion_UnchangedFieldOfDocument(t *testing.T) {
	const value = `{"a":1,"b":1}`
	for _, missed := range []string{`{"a":2,"b":1}`, `{"b":1}`} {
		nodetest.RunWithLatency(t, 3, ring.PolicyMerge, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte(value), request.WriteOptions{W: request.All}))(t)
			missPut(t, c, key, p, missed)
			putAlone(t, c, key, p, value)
			c.HealAround(p[0], p[1])
			must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte(value), nodetest.RetryAttempt))(t)
			p[2].ExpectValues(t, key, value)

			// A further retry must not undo a later change of the same kind.
			must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte(missed), request.WriteOptions{}))(t)
			must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, []byte(value), nodetest.RetryAttempt))(t)
			p[2].ExpectValues(t, key, missed)
		})
	}
}

// A replica receives only the first of the two versions of a put. A client reads it there and replaces it, which must
// replace the second version too, however many writes follow.
func TestMissedVersion_FirstVersionIsReplaced(t *testing.T) {
	for name, window := range map[string]time.Duration{"before the deadline": time.Second, "after the deadline": shortWindow} {
		for _, furtherWrites := range []int{0, 10} {
			t.Run(fmt.Sprintf("%s, %d further writes", name, furtherWrites), func(t *testing.T) {
				nodetest.RunWithLatency(t, 3, ring.PolicySiblings, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
					missPut(t, c, key, p, oldValue)
					replication := p[0].Machine.Hold(message.MethodJoin)
					result := make(chan error)
					go func() { result <- p[0].PutRetried(t, key, p[0].AttemptWithin(window)) }()
					replication.Await()

					time.Sleep(2 * shortWindow)
					first := must.Get(p[0].Store.Read(t.Context(), key))(t)
					must.Get(p[1].Replica.JoinLocal(t.Context(), key, first, storage.KindJoin))(t)
					c.Disconnect(p[1], p[2])
					replication.Release()
					must.Do(t, <-result)

					read := must.Get(p[1].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{R: 1}))(t)
					if len(read.Siblings) != 2 {
						t.Fatalf("the isolated replica has %d values, want the missed one and the first version", len(read.Siblings))
					}
					must.Get(p[1].CoordinateHere(t, key, nodetest.LaterValue, request.WriteOptions{Context: read.Context, W: 1}))(t)
					for range furtherWrites {
						must.Get(p[1].CoordinateHere(t, key, nodetest.LaterValue, request.WriteOptions{W: 1}))(t)
					}

					c.HealAround(p[1], p[0], p[2])
					p[2].ExpectValues(t, key, nodetest.LaterValue)
				})
			})
		}
	}
}

// Many clients write one key through a coordinator that has missed a version, and then through two coordinators at once,
// as in a rolling restart. The key always keeps a new value, and its copies leave nothing behind.
func TestMissedVersion_HotKey(t *testing.T) {
	const clients, puts = 8, 20
	for coordinators := 1; coordinators <= 2; coordinators++ {
		nodetest.RunWithLatency(t, 3, ring.PolicySiblings, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			missPut(t, c, key, p, oldValue)
			var running sync.WaitGroup
			for client := range clients {
				running.Go(func() {
					for i := range puts {
						receipt, err := p[client%coordinators].CoordinateHere(t, key, fmt.Sprint(client, i), request.WriteOptions{})
						if err != nil || receipt.Siblings < 1 || receipt.Siblings > coordinators {
							t.Errorf("with %d coordinators, a put left %d values: %v", coordinators, receipt.Siblings, err)
						}
					}
				})
			}
			running.Wait()

			c.HealAround(p[0], p[1])
			for _, s := range must.Get(p[2].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{R: request.All}))(t).Siblings {
				if string(s.Data) == oldValue {
					t.Error("the missed value has survived")
				}
			}

			p[0].Overwrite(t, key, 2)
			if stored := must.Get(p[0].Store.Read(t.Context(), key))(t); len(stored.Siblings) != 1 || len(stored.Pins) > 0 {
				t.Errorf("the key has %d versions and %d pins, want 1 and 0", len(stored.Siblings), len(stored.Pins))
			}
		})
	}
}

// A delete with a causal context records that its key was live, although its coordinator has missed the renewal.
func TestMissedVersion_RenewalBeforeDelete(t *testing.T) {
	nodetest.RunWithLatency(t, 3, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		must.Get(p[0].SetBucket(t.Context(), key.Bucket, func(b ring.Bucket) (ring.Bucket, error) {
			b.Changes, b.Expiries = ring.LogChanges, ring.LogChanges
			return b, nil
		}))(t)
		put := must.Get(p[0].Put(t.Context(), key.Bucket, key.Key, nil, request.WriteOptions{W: request.All, TTL: time.Second}))(t)
		c.MissWrite(p, func() {
			must.Get(p[1].Renew(t.Context(), key.Bucket, key.Key, request.WriteOptions{TTL: time.Hour}))(t)
			time.Sleep(time.Second)
		})

		must.Get(p[0].Delete(t.Context(), key.Bucket, key.Key, request.WriteOptions{Context: put.Context}))(t)
		if stored := must.Get(p[0].Store.Read(t.Context(), key))(t); stored.RemovedVersion() == 0 {
			t.Errorf("the tombstone has the expiry %d, want a record that the key was live", stored.FinalExpiry())
		}
	})
}

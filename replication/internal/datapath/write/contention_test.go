package write_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// Puts and TTL renewals of a key do not starve its atomic updates, nor the other way round.
func TestContention_UpdatesBesidePlainWrites(t *testing.T) {
	nodetest.RunWithUpdates(t, 3, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		const writers, writesEach = 12, 30
		var running atomic.Int64
		running.Store(writers)
		for i := range writers {
			go func() {
				defer running.Add(-1)
				time.Sleep(time.Duration(i) * 300 * time.Microsecond)
				for range writesEach / 2 {
					_, putErr := p[i%3].Put(t.Context(), key.Bucket, key.Key, nil, request.WriteOptions{})
					_, renewErr := p[i%3].Renew(t.Context(), key.Bucket, key.Key, request.WriteOptions{TTL: time.Hour})
					if err := errors.Join(putErr, renewErr); err != nil {
						t.Error(err)
					}
				}
			}()
		}

		updates := 0
		for ; running.Load() > 0; updates++ {
			if _, err := p[1].RunCommand(t.Context(), key, "add a"); err != nil {
				t.Error(err)
			}
		}
		if updates < writesEach/3 {
			t.Errorf("one client completed %d updates, while each other one completed %d writes", updates, writesEach)
		}
	})
}

// 128 clients put one linearizable key through all nodes. No put fails, or is coordinated by a second node.
func TestContention_LinearizablePutsShareProposals(t *testing.T) {
	nodetest.RunWithUpdateBucket(t, 3, nodetest.LinearizableBucket, func(t *testing.T, _ *nodetest.Cluster, _ storage.Key, p []*nodetest.Node) {
		const clients, putsEach = 128, 6
		before := p[0].Store.Counters.Writes.Load()
		var etags sync.Map
		var wg sync.WaitGroup
		for i := range clients {
			wg.Go(func() {
				for range putsEach {
					receipt, err := p[i%3].PutRegister(t, "v", request.WriteOptions{})
					if _, isTaken := etags.LoadOrStore(receipt.ETag, true); err != nil || isTaken || nodetest.CoordinatorOf(receipt) != p[0].Self {
						t.Errorf("put: %+v, %v", receipt, err)
					}
				}
			})
		}
		wg.Wait()

		if proposals := p[0].Store.Counters.Writes.Load() - before; proposals > clients*putsEach/4 {
			t.Errorf("%d puts took %d proposals", clients*putsEach, proposals)
		}
	})
}

// Puts beyond what a register's history can remember are rejected, and none has an unknown outcome.
func TestContention_ExcessPutsAreRejected(t *testing.T) {
	must.SkipUnlessLong(t)
	nodetest.RunWithUpdateBucket(t, 3, nodetest.LinearizableBucket, func(t *testing.T, _ *nodetest.Cluster, _ storage.Key, p []*nodetest.Node) {
		var rejected atomic.Int64
		var wg sync.WaitGroup
		for i := range 1100 {
			wg.Go(func() {
				time.Sleep(time.Duration(i) * 50 * time.Microsecond) // so that admission control rejects none
				_, err := p[0].PutRegister(t, "v", request.WriteOptions{})
				if errors.Is(err, request.ErrOverload) && request.OutcomeOf(err) == request.None {
					rejected.Add(1)
				} else if err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()

		if n := rejected.Load(); n == 0 || n > 600 {
			t.Errorf("%d of 1,100 puts were rejected", n)
		}
	})
}

// The writes of one proposal see each other. If the proposal reaches no other replica, those that it has applied have an
// unknown outcome, and none is acknowledged or rejected as final.
func TestContention_GroupSharesOutcome(t *testing.T) {
	for _, isCutOff := range []bool{false, true} {
		nodetest.RunWithUpdateBucket(t, 3, nodetest.LinearizableBucket, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			prepare, proposal := p[0].Machine.Hold(message.MethodPrepare), p[0].Machine.Hold(message.MethodJoin)
			conditions := []request.WriteOptions{{IfMatch: "*"}, {IfNoneMatch: "*"}, {IfNoneMatch: "*"}, {IfMatch: "*"}}
			outcomes := make([]request.Outcome, len(conditions))
			var wg sync.WaitGroup
			for i, o := range conditions {
				o.Timeout = time.Duration(1+i%3) * time.Second // the last write gives up while it waits for the lock
				wg.Go(func() {
					_, err := p[0].Put(t.Context(), key.Bucket, "new", nil, o)
					outcomes[i] = request.OutcomeOf(err)
					if isCutOff && request.IsFinal(err) {
						t.Errorf("write %d was rejected without a majority: %v", i, err)
					}
				})
				synctest.Wait()
			}

			prepare.Release()
			proposal.Await()
			want := []request.Outcome{request.None, request.Done, request.None, request.Done}
			if isCutOff {
				c.Disconnect(p[0], p[1:]...)
				want = []request.Outcome{request.None, request.Unknown, request.None, request.Unknown}
			}
			proposal.Release()

			wg.Wait()
			if !slices.Equal(outcomes, want) {
				t.Errorf("cut off %t: the outcomes are %v, want %v", isCutOff, outcomes, want)
			}
		})
	}
}

// inOneGroup starts the writes in order while the key is locked, and returns when all have ended. The lock is released
// after the given delay.
func inOneGroup(t *testing.T, n *nodetest.Node, key storage.Key, delay time.Duration, count int, write func(i int)) {
	var writers sync.WaitGroup
	must.Get(n.Store.Write(t.Context(), key, storage.KindJoin, func(*storage.Tx) error {
		for i := range count {
			writers.Go(func() { write(i) })
			synctest.Wait()
		}
		time.Sleep(delay)
		return nil
	}))(t)
	writers.Wait()
}

// Writes that wait for an ordinary key share one commit and one message per replica, and each has its own effect.
func TestContention_PlainWritesShareCommits(t *testing.T) {
	const writes = 20
	for policy, want := range map[string]string{ring.PolicySiblings: `{"n":20}`, ring.PolicyLWW: `{"n":20}`, ring.PolicyMerge: `{"n":210}`} {
		nodetest.RunWithLatency(t, 3, policy, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
			key.Key = p[0].AnotherKeyOf(t, key)
			commits := p[0].Store.Counters.Writes.Load()
			receipts := make([]request.Receipt, writes)

			// An update of a document first reads a replica, so let each write reach the key lock before the next begins,
			// and count the messages from then on.
			const interval = 4 * time.Millisecond
			var messages atomic.Int64
			time.AfterFunc(writes*interval, func() { messages.Store(-p[0].Counters.Messages.Load()) })
			inOneGroup(t, p[0], key, (writes+1)*interval, writes, func(i int) {
				time.Sleep(time.Duration(i) * interval)
				send, body := p[0].Put, fmt.Sprintf(`{"n":%d}`, i+1)
				if policy == ring.PolicyMerge {
					send, body = p[0].Merge, `{"inc":`+body+`}`
				}

				var err error
				receipts[i], err = send(t.Context(), key.Bucket, key.Key, []byte(body), request.WriteOptions{W: request.All})
				if r := receipts[i]; err != nil || r.Durable != 3 || r.Created != (i == 0) {
					t.Errorf("%s: write %d returned %+v, %v", policy, i, r, err)
				}
			})

			commits = p[0].Store.Counters.Writes.Load() - commits
			messages.Add(p[0].Counters.Messages.Load())
			if commits != 1 || messages.Load() != 2 {
				t.Errorf("%s: %d writes took %d commits and %d messages, want 1 and 2", policy, writes, commits, messages.Load())
			}
			if value := must.Get(p[2].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{R: 1}))(t); string(value.Latest()) != want {
				t.Errorf("%s: a replica has %q, want %q", policy, value.Latest(), want)
			}
			if policy != ring.PolicyMerge && receipts[0].ETag == receipts[1].ETag {
				t.Errorf("%s: two writes have the ETag %q", policy, receipts[0].ETag)
			}
		})
	}
}

// With one replica cut off, only the writes that need all three fail, wherever they are in the queue.
func TestContention_GroupNeedsQuorum(t *testing.T) {
	nodetest.RunWithLatency(t, 3, ring.PolicyLWW, func(t *testing.T, c *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		c.Disconnect(p[2], p[:2]...)
		quorums := []request.Count{request.Quorum, request.All, request.All, request.Quorum, request.Quorum}
		inOneGroup(t, p[0], key, 0, len(quorums), func(i int) {
			want := request.Done
			if quorums[i] == request.All {
				want = request.Unknown
			}

			// Earlier writes have more time, so that they see the last one of their group fail.
			o := request.WriteOptions{W: quorums[i], Timeout: time.Duration(len(quorums)-i) * time.Second}
			if err := p[0].PutRetried(t, key, o); request.OutcomeOf(err) != want {
				t.Errorf("write %d returned %v, want the outcome %q", i, err, want)
			}
		})
	})
}

// A write that expires or times out before its group has the key lock stores nothing, and does not affect the others,
// whether it is the group's leader or not.
func TestContention_GroupOmitsLateWrites(t *testing.T) {
	for late := range 3 {
		for _, isTimeout := range []bool{false, true} {
			nodetest.RunWithLatency(t, 3, ring.PolicyMerge, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
				key.Key = p[0].AnotherKeyOf(t, key)
				inOneGroup(t, p[0], key, 100*time.Millisecond, 3, func(i int) {
					o, want := request.WriteOptions{}, request.Done
					switch {
					case i == late && isTimeout:
						o, want = request.WriteOptions{Timeout: 50 * time.Millisecond}, request.None
					case i == late:
						o, want = p[0].AttemptWithin(50*time.Millisecond), request.None
					}
					if err := p[0].MergeUpdate(t, key, `{"inc":{"n":1}}`, o); request.OutcomeOf(err) != want {
						t.Errorf("write %d returned %v, want the outcome %q", i, err, want)
					}
				})
				p[1].ExpectValues(t, key, `{"n":2}`)
			})
		}
	}
}

// bucketKeys adapts a node to request.Update.
type bucketKeys struct {
	node   *nodetest.Node
	bucket string
}

func (b bucketKeys) Get(ctx context.Context, key string, o request.ReadOptions) (request.Value, error) {
	return b.node.Get(ctx, b.bucket, key, o)
}

func (b bucketKeys) Put(ctx context.Context, key string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	return b.node.Put(ctx, b.bucket, key, value, o)
}

// 16 clients that update one key through all nodes count exactly, and need fewer than two merges per update. Afterwards,
// updates that write nothing wait for one turn at most.
func TestContention_UpdatesTakeTurns(t *testing.T) {
	nodetest.RunWithUpdates(t, 4, func(t *testing.T, _ *nodetest.Cluster, key storage.Key, p []*nodetest.Node) {
		const clients, updatesEach = 16, 10
		var merges atomic.Int64
		var wg sync.WaitGroup
		for i := range clients {
			wg.Go(func() {
				for range updatesEach {
					must.Get(request.Update(t.Context(), bucketKeys{p[i%len(p)], key.Bucket}, key.Key, func(siblings []request.Sibling) ([]byte, error) {
						merges.Add(1)
						return append(siblings[0].Data, 'x'), nil
					}))(t)
				}
			})
		}
		wg.Wait()
		if count := len(p[1].ReadValue(t, key)); count != clients*updatesEach || merges.Load() > 2*clients*updatesEach {
			t.Errorf("%d updates counted to %d, with %d merges", clients*updatesEach, count, merges.Load())
		}

		p[0].Writes.Turns.ObserveConflict(key)
		for range 2 {
			must.Get(p[0].Get(t.Context(), key.Bucket, key.Key, request.ReadOptions{ForUpdate: true}))(t)
		}
		if p[0].Writes.Turns.IsContended(key) {
			t.Error("the key is still contended after an unused turn")
		}
	})
}

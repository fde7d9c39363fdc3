package write_test

import (
	"errors"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/nodetest"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

// A retry reports what happened to the first attempt, even after many other writes, until the history is full.
func TestLinearizable_RetryOutcome(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
		began := time.Now()
		must.Get(p[0].PutRegister(t, "first", nodetest.CreateOnce("op")))(t)
		must.Get(p[0].PutRegister(t, "first", request.WriteOptions{OpID: "other"}))(t)
		overwrite := func(times int) {
			for range times {
				must.Get(p[0].PutRegister(t, "later", request.WriteOptions{}))(t)
			}
		}
		retry := func(op string) error {
			_, err := p[1].PutRegister(t, "first", request.WriteOptions{IfNoneMatch: "*", OpID: op, RetryAge: time.Since(began)})
			return err
		}

		overwrite(20)
		must.Do(t, retry("op"))

		time.Sleep(causal.HistoryWindow)
		overwrite(1)
		must.Do(t, retry("op")) // the first retry has pinned the outcome
		if err := retry("other"); !errors.Is(err, request.ErrWriteConflict) || request.OutcomeOf(err) != request.Unknown {
			t.Errorf("retry after the window: %v", err)
		}
		p[2].ExpectRegister(t, "later")
	})
}

// After a retry has been rejected, neither an attempt that one replica has accepted nor a delayed one takes effect.
func TestLinearizable_RejectionIsFinal(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, c *nodetest.Cluster, p []*nodetest.Node) {
		p[0].AcceptOnlyHere(t, "ours", nodetest.CreateOnce("op"))
		c.SplitNetwork(p[:1], p[1:])
		must.Get(p[1].PutRegister(t, "theirs", nodetest.CreateOnce("other")))(t)
		if _, err := p[1].PutRegister(t, "ours", nodetest.CreateOnce("op")); !request.IsFinal(err) {
			t.Fatalf("retry: %v", err)
		}

		c.HealAround(p[0], p[1:]...)
		p[0].ExpectRegister(t, "theirs")
		must.Get(p[0].Delete(t.Context(), "b", "k", request.WriteOptions{}))(t)
		if _, err := p[0].PutRegister(t, "ours", nodetest.CreateOnce("op")); !errors.Is(err, request.ErrPrecondition) {
			t.Errorf("delayed attempt: %v", err)
		}
	})
}

// recreateRegisterBucket drops the linearizable bucket and creates it again.
func recreateRegisterBucket(t *testing.T, n *nodetest.Node) {
	t.Helper()
	must.Do(t, n.DropBucket(t.Context(), nodetest.LinearizableBucket.Name, 0))
	must.Get(n.CreateBucket(t.Context(), nodetest.LinearizableBucket))(t)
}

// A recreated bucket does not know what its predecessor stored, so it cannot reject an older write with finality.
func TestLinearizable_RetryAfterBucketDrop(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
		created := must.Get(p[0].PutRegister(t, "old", request.WriteOptions{}))(t)
		options := request.WriteOptions{IfMatch: created.ETag, OpID: "op"}
		must.Get(p[0].PutRegister(t, "ours", options))(t)
		recreateRegisterBucket(t, p[0])
		recreated := time.Now()

		// A prompt retry does not report its age.
		if _, err := p[0].PutRegister(t, "ours", options); !errors.Is(err, request.ErrPrecondition) || request.IsFinal(err) {
			t.Errorf("prompt retry: %v, final=%t", err, request.IsFinal(err))
		}

		// Neither creating the bucket again nor changing it may lose the creation time.
		time.Sleep(time.Second)
		must.Get(p[0].CreateBucket(t.Context(), nodetest.LinearizableBucket))(t)
		must.Get(p[0].SetBucket(t.Context(), "b", func(ring.Bucket) (ring.Bucket, error) {
			changed := nodetest.LinearizableBucket
			changed.Owner = "checkout"
			return changed, nil
		}))(t)

		// The age of a retry can be understated, so that its first attempt seems to have followed the drop.
		for _, n := range p {
			options.RetryAge = time.Since(recreated)
			if _, err := n.PutRegister(t, "ours", options); !errors.Is(err, request.ErrPrecondition) || request.IsFinal(err) {
				t.Errorf("retry at %s: %v, final=%t", n.Host, err, request.IsFinal(err))
			}
		}
		if _, err := p[1].PutRegister(t, "new", request.WriteOptions{IfMatch: created.ETag}); !request.IsFinal(err) {
			t.Errorf("write that began after the bucket was recreated: %v", err)
		}
	})
}

// A forwarded write belongs to the bucket in which it began, even if it reaches a coordinator after that was dropped.
func TestLinearizable_FailoverAfterBucketDrop(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
		options := request.WriteOptions{IfMatch: "*", Timeout: request.MaxTimeout}
		w := must.Get(p[1].Writes.Begin(t.Context(), nil, datapath.OpPut, nodetest.RegisterKey, []byte("ours"), options))(t)
		recreateRegisterBucket(t, p[0])

		if _, err := p[1].Router.Write(t.Context(), w); !errors.Is(err, request.ErrNoBucket) {
			t.Errorf("forwarded write: %v", err)
		}
	})
}

// A write fails over if the write before it keeps the key on its coordinator without making progress.
func TestLinearizable_FailsOverBehindStalledWrite(t *testing.T) {
	nodetest.RunLinearizable(t, 3, func(t *testing.T, _ *nodetest.Cluster, p []*nodetest.Node) {
		stalled := p[0].BeginAttempt(t, datapath.OpPut, nodetest.RegisterKey, "stalled", request.WriteOptions{})
		defer stalled.Attempt.Close()
		must.Do(t, stalled.Attempt.Prepare(t.Context(), stalled.Operation))

		must.Get(p[1].PutRegister(t, "v", request.WriteOptions{}))(t)
	})
}

package nodetest

import (
	"context"
	"errors"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/internal/datapath"
	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/datapath/write"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/internal/quorum"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/storage"
)

// CoordinateHere runs a put with n as its coordinator, whichever node the preference list names.
func (n *Node) CoordinateHere(t *testing.T, key storage.Key, value string, o request.WriteOptions) (request.Receipt, error) {
	t.Helper()
	return n.CoordinateOp(t.Context(), datapath.OpPut, key, value, o)
}

// CoordinateOp is CoordinateHere for any operation.
func (n *Node) CoordinateOp(ctx context.Context, op string, key storage.Key, value string, o request.WriteOptions) (request.Receipt, error) {
	w, err := n.Writes.Begin(ctx, nil, op, key, []byte(value), o)
	if err != nil {
		return request.Receipt{}, err
	}
	ctx, cancel := n.Lifecycle.WithTimeout(ctx, w.Params.Timeout)
	defer cancel()
	return n.Writes.Retry(ctx, w, n.Writes.Coordinate)
}

// PhasedWrite is an attempt of a write whose phases a test runs one by one.
type PhasedWrite struct {
	Operation *write.Operation
	Attempt   write.Attempt
}

// BeginAttempt validates a write, and makes n its coordinator.
func (n *Node) BeginAttempt(t *testing.T, op string, key storage.Key, value string, o request.WriteOptions) PhasedWrite {
	t.Helper()
	w := must.Get(n.Writes.Begin(t.Context(), nil, op, key, []byte(value), o))(t)
	return PhasedWrite{w, must.Get(n.Writes.NewAttempt(w))(t)}
}

// PrepareWrite runs the first phase of a write. Other requests to the key do not wait for the rest.
func (n *Node) PrepareWrite(t *testing.T, op string, key storage.Key, value string, o request.WriteOptions) PhasedWrite {
	t.Helper()
	p := n.BeginAttempt(t, op, key, value, o)
	err := p.Attempt.Prepare(t.Context(), p.Operation)
	p.Attempt.Close()
	if errors.Is(err, placement.ErrOutranked) {
		err = p.Attempt.Prepare(t.Context(), p.Operation)
		p.Attempt.Close()
	}
	must.Do(t, err)
	return p
}

// StoreLocally stores the write on its coordinator alone, as if that had crashed before sending it.
func (p PhasedWrite) StoreLocally(t *testing.T) error {
	defer Settle()
	return p.Attempt.Store(t.Context(), p.Operation)
}

// Commit runs the second phase of the write.
func (p PhasedWrite) Commit(t *testing.T) (request.Receipt, error) {
	ctx, cancel := context.WithTimeout(t.Context(), p.Operation.Params.Timeout)
	defer cancel()
	defer p.Attempt.Close()
	return write.Commit(ctx, p.Attempt, p.Operation)
}

// PingRound pings the replicas of a key, and needs the responses of all three.
type PingRound struct {
	fanout.Round
	check func(response []byte) error
}

// EncodeRequest implements fanout.Handler.
func (*PingRound) EncodeRequest(*fanout.Call) []byte { return []byte{} }

// ServeLocal implements fanout.Handler.
func (*PingRound) ServeLocal(int) {}

// HandleResponse implements fanout.Handler.
func (r *PingRound) HandleResponse(_ *fanout.Call, body []byte) error { return r.check(body) }

// NewPingRound returns a round in which n itself has responded.
func (n *Node) NewPingRound(ctx context.Context, t *testing.T, check func([]byte) error) *PingRound {
	t.Helper()
	q := must.Get(n.Reads.NewRequest(storage.Key{Bucket: "default", Key: "k"}, request.ReadOptions{}))(t)
	r := &PingRound{check: check}
	r.Init(ctx, n.Dispatcher, r, &q.Route, &fanout.Options{
		Method: message.MethodPing, Class: rpc.Small, AcceptsLate: true,
		Plan: quorum.Round{Serving: quorum.Need{Quorum: 3, Target: 3}, ReplicaTimeout: BaseReplicaTimeout},
	})
	r.AddCall(q.Placement.MemberFor(n.Self), nil).State = quorum.OK
	return r
}

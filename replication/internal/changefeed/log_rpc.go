package changefeed

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/hengedb/henge/replication/internal/codec"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/clock"
)

// logRequest requests a page of a member's change log.
//
//	request  ┌──────┐   response  ┌────────┬─ changes ──────────────────────────────────────────┐
//	         │ JSON │             │ n|JSON │ n|key │ time 8 B │ flags │ n x (actor 8, counter 8) │ …
//	         └──────┘             └────────┴────────────────────────────────────────────────────┘
//
// A change with flagRenewal has a causal.Revision after its dots. One with flagVersion continues with the 8 bytes of
// storage.Change.Version. One with flagExpiry, from an expiry log, ends with the 8 bytes of storage.Change.Expiry.
type logRequest struct {
	Bucket     string       `json:"bucket"`
	LogNumber  uint64       `json:"number"`
	At         causal.Stamp `json:"at"`
	Copies     causal.Stamp `json:"copies"`
	WaitMillis int64        `json:"wait_ms,omitempty"` // how long to wait for a change (long polling)

	Renewals bool `json:"renewals,omitempty"` // include TTL renewals

	KnownGap causal.Stamp `json:"known_gap,omitempty"` // see storage.ChangesFrom
}

// logResponse is a page of a member's change log. Its exported fields are the JSON header.
type logResponse struct {
	StateVersion uint64 `json:"document"` // the member's cluster state version
	// The timestamp at which the next page of the change log starts or, if Truncated is set, from which the log is
	// complete.
	At        causal.Stamp `json:"at"`
	Copies    causal.Stamp `json:"copies"`
	Truncated bool         `json:"forgotten,omitempty"` // changes after the requested position may be missing

	// HasRenewals means that the member began to log TTL renewals before the requested position.
	HasRenewals bool `json:"has_renewals,omitempty"`

	changes []storage.Change
}

const (
	maxPageChanges = 1024
	maxDots        = 1 << 12
	flagCopied     = 1
	flagRenewal    = 2
	flagVersion    = 4
	flagExpiry     = 8

	// maxPollWait bounds a long poll of a change log. While nothing changes, a reader's position in the log lags behind
	// the present by up to this much.
	maxPollWait = time.Second
	// expiryPollWait replaces maxPollWait for an expiry log, whose records appear without waking a reader.
	expiryPollWait = 500 * time.Millisecond
	// batchDelay is the pause before a change log is read again, so that changes in quick succession share a page.
	batchDelay = 5 * time.Millisecond
)

// Handle serves a page of the local change log to another node.
func (f *Feed) Handle(ctx context.Context, _ uint64, body []byte) ([]byte, error) {
	var req logRequest
	if err := json.Unmarshal(body, &req); err != nil {
		return nil, errors.Join(message.ErrMalformed, err)
	}
	resp, err := f.readLocalLog(ctx, req)
	if err != nil {
		return nil, err
	}
	return resp.encode()
}

// errWriteInFlight means that a page of the change log may be incomplete, because a write that began before the request
// has not committed yet.
var errWriteInFlight = fmt.Errorf("%w: an earlier write is still in flight", request.ErrNotReady)

// readLocalLog reads a page of the local change log, waiting up to req.WaitMillis for a change. If no wait is
// requested, the caller takes an empty page as proof that there are no changes, so readLocalLog first waits for the
// writes that began before the request.
func (f *Feed) readLocalLog(ctx context.Context, req logRequest) (logResponse, error) {
	from := storage.ChangesFrom{Bucket: req.Bucket, Number: req.LogNumber, At: req.At, Copies: min(req.Copies, req.At), Renewals: req.Renewals, KnownGap: req.KnownGap}
	receivedAt := f.opts.Store.Clock.Now()
	wait := min(time.Duration(req.WaitMillis)*time.Millisecond, maxPollWait)
	ctx, cancel := clock.WithTimeout(ctx, f.opts.Clock, cmp.Or(wait, maxPollWait))
	defer cancel()

	// The store learns from the cluster state whether its log is still complete, so it must not lag behind the reader.
	if err := f.opts.Cluster.WaitInstalled(ctx); err != nil {
		return logResponse{}, err
	}

	for last := false; ; last = ctx.Err() != nil {
		wakeup := f.opts.Store.Changes.Subscribe(req.Bucket)
		resp := logResponse{}
		// The cluster state version is read before the change log, so the page may include writes that were made under
		// a newer state than the one it reports.
		if state := f.opts.Cluster.ClusterState(); state != nil {
			resp.StateVersion = state.Version
		}

		changes, next, err := f.opts.Store.Changes.Read(context.WithoutCancel(ctx), from, maxPageChanges)
		renewalsSince := f.opts.Store.Changes.RenewalsSince()
		resp.HasRenewals = req.Renewals && 0 < renewalsSince && renewalsSince <= from.Copies
		if errors.Is(err, storage.ErrForgotten) {
			resp.Truncated = true
			resp.At = f.opts.Store.Changes.CompleteSince(req.LogNumber)
			if req.Renewals {
				resp.At = max(resp.At, renewalsSince)
			}
			return resp, nil
		}

		resp.changes = changes
		resp.At = next.At
		resp.Copies = next.Copies
		hasProgress := len(changes) > 0 || next.Copies < next.At
		isEmptyPageFinal := wait > 0 && last || wait <= 0 && next.At >= receivedAt
		switch {
		case err != nil, hasProgress, isEmptyPageFinal:
			return resp, err
		case last:
			return resp, errWriteInFlight
		}

		// A read without a wait needs the end of the earlier writes, whatever their buckets are.
		changed := wakeup.AnyWrite
		if wait > 0 {
			changed = wakeup.NextRecord(next.At)
		}
		select {
		case <-changed:
			_ = clock.Sleep(ctx, f.opts.Clock, batchDelay) // ignore cancellation, because the change log is read once more in any case
		case <-ctx.Done():
		}
	}
}

func (a *logResponse) encode() ([]byte, error) {
	var b []byte
	for _, c := range a.changes {
		b = binary.BigEndian.AppendUint64(codec.Append(b, c.Key.Key), uint64(c.At))
		flags := byte(0)
		if c.Copied {
			flags = flagCopied
		}
		if c.Renewal != nil {
			flags |= flagRenewal
		}
		if c.Version != 0 {
			flags |= flagVersion
		}
		if c.Expiry != 0 {
			flags |= flagExpiry
		}

		b = binary.AppendUvarint(append(b, flags), uint64(len(c.Dots)))
		for _, d := range c.Dots {
			b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(d.Actor)), d.Counter)
		}
		if c.Renewal != nil {
			b = c.Renewal.Append(b)
		}
		if c.Version != 0 {
			b = binary.BigEndian.AppendUint64(b, uint64(c.Version))
		}
		if c.Expiry != 0 {
			b = binary.BigEndian.AppendUint64(b, uint64(c.Expiry))
		}
	}
	return message.Pack(a, b)
}

// decodeLogResponse is the inverse of encode.
func decodeLogResponse(raw []byte, bucket string) (logResponse, error) {
	var a logResponse
	body, err := message.Unpack(raw, &a)
	if err != nil {
		return a, err
	}

	r := codec.NewReader(body, message.ErrMalformed)
	for r.More() {
		c := storage.Change{Key: storage.Key{Bucket: bucket, Key: string(r.Bytes(storage.MaxKey))}, At: causal.Stamp(r.Uint64())}
		flags := r.Byte()
		c.Copied = flags&flagCopied != 0
		for range r.Uvarint(maxDots) {
			d := causal.Dot{Actor: causal.Actor(r.Uint64())}
			d.Counter = r.Uint64()
			c.Dots = append(c.Dots, d)
		}

		if flags&flagRenewal != 0 {
			revision, ok := causal.DecodeRevision(r.Take(causal.RevisionSize))
			r.Check(ok)
			c.Renewal = &revision
		}
		if flags&flagVersion != 0 {
			c.Version = causal.Stamp(r.Uint64())
		}
		if flags&flagExpiry != 0 {
			c.Expiry = int64(r.Uint64())
		}
		a.changes = append(a.changes, c)
	}
	return a, r.Err()
}

// fetchLog reads a page of the change log of a member, which may be this node.
func (f *Feed) fetchLog(ctx context.Context, member ring.NodeID, req logRequest) (logResponse, error) {
	if member == f.opts.Self {
		return f.readLocalLog(ctx, req)
	}

	body, err := json.Marshal(req)
	if err != nil {
		return logResponse{}, err
	}
	ctx, cancel := clock.WithTimeout(ctx, f.opts.Clock, maxPollWait+fetchTimeout)
	defer cancel()
	raw, err := f.opts.Cluster.SendRequest(ctx, member, body)
	if err != nil {
		return logResponse{}, err
	}

	resp, err := decodeLogResponse(raw, req.Bucket)
	if state := f.opts.Cluster.ClusterState(); err == nil && state.Version < resp.StateVersion {
		// The member that sent this page of its change log has a newer cluster state, so fetch that state before the
		// page is used. It may list new members, whose logs are read from the consumer's lowest position, so no
		// position may advance until they are known.
		err = f.opts.Cluster.Pull(ctx, member)
	}
	return resp, err
}

// fetchTimeout bounds the request for a page of another member's change log, in addition to the wait of its long poll.
const fetchTimeout = 2 * time.Second

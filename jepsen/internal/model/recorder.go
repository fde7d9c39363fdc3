package model

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// anomaly is a violation that a client noticed by itself.
type anomaly struct {
	checker string
	op      *Operation // may be nil
	text    string
}

// Recorder collects what happens in a run. An operation belongs to its client until the run ends.
type Recorder struct {
	Opened  time.Time    // the start of the run, which the caller must set
	lastSeq atomic.Int64 // see Operation.beganSeq

	mu          sync.Mutex // guards the fields below
	ops         []*Operation
	anomalies   []anomaly
	expiryFeeds []*ExpiryFeed
	written     map[string][]string // by bucket: the keys that a client has tried to write
	baseIndexes []int               // for each entry of the base history, its index in the merged one
}

// Now returns the time since the start of the run.
func (r *Recorder) Now() time.Duration { return time.Since(r.Opened) }

// ExpiryOf converts an expiry to the time since the start of the run.
func (r *Recorder) ExpiryOf(t time.Time) time.Duration {
	if t.IsZero() {
		return Never
	}
	return t.Sub(r.Opened)
}

// Begin records the invocation of o. Its outcome is unknown until the client sets it.
func (r *Recorder) Begin(o *Operation) *Operation {
	o.Began, o.Ended, o.Outcome = r.Now(), r.Now(), history.Info
	o.beganSeq = r.lastSeq.Add(1)
	o.endedSeq = o.beganSeq

	r.mu.Lock()
	defer r.mu.Unlock()
	r.ops = append(r.ops, o)
	if r.written == nil {
		r.written = make(map[string][]string)
	}
	if o.F != history.Get && o.Key != "" && !slices.Contains(r.written[o.Bucket], o.Key) {
		r.written[o.Bucket] = append(r.written[o.Bucket], o.Key)
	}
	return o
}

// End records the completion of o.
func (r *Recorder) End(o *Operation) {
	o.Ended = r.Now()
	o.endedSeq = r.lastSeq.Add(1)
}

// Delivered records that a proxy has delivered an attempt of the operations, which may have ended long before. The
// deadline is the attempt's, in Unix milliseconds, or 0.
func (r *Recorder) Delivered(sent time.Duration, deadline int64, ops ...*Operation) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, o := range ops {
		o.LastSent = max(o.LastSent, sent)
		o.LastDelivery = r.Now()
		o.LastDeadline = max(o.LastDeadline, time.UnixMilli(deadline).Sub(r.Opened))
	}
}

// UsedKeys returns the keys of a bucket that a client has tried to write, in order.
func (r *Recorder) UsedKeys(bucket string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(slices.Values(r.written[bucket]))
}

// AddAnomaly records a violation that a client has noticed by itself. The operation may be nil.
func (r *Recorder) AddAnomaly(checker string, o *Operation, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.anomalies = append(r.anomalies, anomaly{checker, o, fmt.Sprintf(format, args...)})
}

// buildHistory merges the operations into a base history, which has the faults and any causal clients, and sets
// their indexes.
func (r *Recorder) buildHistory(base history.History) history.History {
	type entry struct {
		history.Op
		seq   int64
		index *int // receives the position in the merged history
	}
	var entries []entry
	firstClient := 0
	r.baseIndexes = make([]int, len(base))
	for i, op := range base {
		entries = append(entries, entry{Op: op, index: &r.baseIndexes[i]})
		firstClient = max(firstClient, op.Process+1)
	}

	// Each operation is assigned to the first client that is idle.
	slices.SortStableFunc(r.ops, func(a, b *Operation) int { return cmp.Compare(a.Began, b.Began) })
	var busyUntil []time.Duration
	for _, o := range r.ops {
		client := slices.IndexFunc(busyUntil, func(t time.Duration) bool { return t < o.Began })
		if client < 0 {
			client = len(busyUntil)
			busyUntil = append(busyUntil, 0)
		}
		busyUntil[client] = o.Ended

		invocation, completion := o.historyOps(firstClient + client)
		entries = append(entries, entry{invocation, o.beganSeq, &o.index}, entry{completion, o.endedSeq, &o.endIndex})
	}

	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Or(cmp.Compare(a.T, b.T), cmp.Compare(a.seq, b.seq)) })
	h := make(history.History, len(entries))
	for i, e := range entries {
		h[i] = e.Op
		h[i].Index = i
		*e.index = i
	}
	return h
}

func (o *Operation) historyOps(client int) (invocation, completion history.Op) {
	invocation = history.Op{
		Process: client, Type: history.Invoke, F: o.F, Bucket: o.Bucket, Key: o.Key, Value: o.ID, Node: o.Node, T: o.Began,
		Blind: o.IsBlind, Tagged: o.IsConditional, Strict: o.Quorums.Strict == henge.On,
		Linearizable: o.isLinearizable, KeepsExpiry: o.KeepsExpiry, ClockError: o.clockError,
		Detail: fmt.Sprintf("%s, r=%v w=%v", o.Feature, o.Quorums.R, o.Quorums.W),
	}
	if o.Quorums.Unsynced == henge.On {
		invocation.Detail += " unsynced"
	}
	if o.IsFinal {
		invocation.Session = history.Final
	}
	if o.TTL > 0 {
		invocation.Expires = o.Began + o.TTL
	} else if o.ExpiresAt != Never {
		invocation.Expires = o.ExpiresAt
	}
	for _, v := range o.Seen {
		invocation.Saw = append(invocation.Saw, v.ID)
	}

	completion = history.Op{
		Process: client, Type: o.Outcome, F: o.F, Bucket: o.Bucket, Key: o.Key, Value: o.ID, Node: o.Node, T: o.Ended,
		Err: o.Code, Detail: o.Detail,
	}
	if o.Attempts > 1 || o.LastDelivery > 0 {
		completion.Detail += fmt.Sprintf(" (%d attempts; no deadline: %v; replayed: %v; last delivery by a proxy: %v)", o.Attempts, o.LacksDeadline, o.IsReplayed, o.LastDelivery)
	}
	for _, v := range o.Shown {
		completion.Values = append(completion.Values, v.ID)
		completion.Dots = append(completion.Dots, v.Dot)
		completion.Expires = v.Expires
		if v.Expires != 0 && v.Expires != Never {
			completion.Detail += fmt.Sprintf(" %s expires at %v", v.ID, v.Expires)
		}
	}
	if o.Bucket == CounterBucket {
		// The checker of linearizability sees only the counter of a hash.
		completion.Detail += strings.Join(completion.Values, " ")
		completion.Values, completion.Dots = nil, nil
		if o.Number != 0 {
			completion.Values = []string{strconv.FormatInt(o.Number, 10)}
		}
	}
	for _, r := range o.Replicas {
		completion.Parts = append(completion.Parts, fmt.Sprint(r.Name, " ", r.Role, " ", r.Result, " ", r.Detail))
	}
	return invocation, completion
}

// Operations returns the operations so far. Those of running clients must not be accessed.
func (r *Recorder) Operations() []*Operation {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.ops)
}

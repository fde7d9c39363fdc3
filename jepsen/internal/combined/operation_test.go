package combined

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/evidence"
	"github.com/hengedb/henge/jepsen/history"
)

// never is the expiry of a value without a TTL.
const never = history.Never

// version is one value of a key, as a read returned it.
type version struct {
	id      string        // of the write
	dot     string        // tells apart the copies of a write that was applied twice; empty if unknown
	expires time.Duration // 0 if unknown
}

// operation is one request. All times are true times since the start of the run.
type operation struct {
	feature      string
	f            history.F
	bucket, key  string
	node         string
	began, ended time.Duration
	outcome      history.Type
	code         string // of the error
	detail       string
	replicas     []henge.ReplicaResult
	side         int // see history.Op.Side; 0 if it changed during the request

	// The order of the invocation and the completion among all others, because many can share an instant.
	beganSeq, endedSeq int64

	id      string    // identifies a write, and begins its value
	seen    []version // what a write's context or condition covers
	isBlind bool      // a write that replaces whatever its coordinator finds
	// isConditional marks a write that requires the key's versions to be exactly those in seen.
	isConditional bool
	hasContext    bool
	attempts      int

	// The expiry that a put or renewal sets, or an update on its field: after ttl if that is not 0, and otherwise at expiresAt.
	ttl, expiresAt time.Duration
	keepsExpiry    bool // a put that inherits the expiry of the value that it replaces

	shown   []version     // what a read returned
	follows *operation    // a write of the same transaction that a read must see, although their intervals overlap
	asOf    time.Duration // when a read judged expiry, if later than it ended
	isScan  bool
	isFinal bool // a read of the converged state
	isCache bool // a read that may miss the expiry of a value, and TTL renewals

	number     int64           // a counter's value, or a fencing token
	editsField bool            // an update of a hash that leaves its counter unchanged
	removes    string          // the element that an update removes from its document
	fields     map[string]bool // the expiring fields of a document that a read returned
	heldTo     time.Duration   // when the holder of a lock stopped relying on it

	quorums         quorums // in effect, with the bucket's defaults applied
	usedNoFallbacks bool

	// Set by the model. See the package comment.
	isDurable, isStrong, isExclusive bool
	isLinearizable                   bool
	clockError                       time.Duration // of the expiry that it sets
	index                            int           // of the invocation in the history
	earliestExpiry                   time.Duration // caches model.earliestExpiry
}

func (o *operation) isOK() bool { return o.outcome == history.OK }

func (o *operation) mayHaveEffect() bool { return o.outcome != history.Fail }

func (o *operation) isWrite() bool { return o.f == history.Put || o.f == history.Delete }

func (o *operation) String() string {
	return fmt.Sprintf("%s %s (%s) at %.3fs", o.f, o.id, o.feature, o.began.Seconds())
}

// anomaly is a violation that a client noticed by itself.
type anomaly struct {
	checker string
	op      *operation // may be nil
	text    string
}

// layoutSample is the cluster's layout from some time on.
type layoutSample struct {
	from time.Duration
	henge.Layout
}

// recorder collects what happens in a run. An operation belongs to its client until the run ends.
type recorder struct {
	opened  time.Time
	lastSeq atomic.Int64 // see operation.beganSeq

	mu         sync.Mutex // guards the fields below
	ops        []*operation
	anomalies  []anomaly
	changes    []evidence.Fault // layout changes, for as long as they were in progress
	removals   []time.Duration  // when those that remove a member began
	layouts    []layoutSample
	written    map[string][]string // by bucket: the keys that a client has tried to write
	labIndexes []int               // for each entry of the lab's history, its index in the merged one
}

func (r *recorder) now() time.Duration { return time.Since(r.opened) }

// expiryOf converts an expiry to the time since the start of the run.
func (r *recorder) expiryOf(t time.Time) time.Duration {
	if t.IsZero() {
		return never
	}
	return t.Sub(r.opened)
}

// begin records the invocation of o. Its outcome is unknown until the client sets it.
func (r *recorder) begin(o *operation) *operation {
	o.began, o.ended, o.outcome = r.now(), r.now(), history.Info
	o.beganSeq = r.lastSeq.Add(1)
	o.endedSeq = o.beganSeq

	r.mu.Lock()
	defer r.mu.Unlock()
	r.ops = append(r.ops, o)
	if r.written == nil {
		r.written = make(map[string][]string)
	}
	if o.f != history.Get && o.key != "" && !slices.Contains(r.written[o.bucket], o.key) {
		r.written[o.bucket] = append(r.written[o.bucket], o.key)
	}
	return o
}

// end records the completion of o.
func (r *recorder) end(o *operation) {
	o.ended = r.now()
	o.endedSeq = r.lastSeq.Add(1)
}

func (r *recorder) usedKeys(bucket string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Sorted(slices.Values(r.written[bucket]))
}

func (r *recorder) addAnomaly(checker string, o *operation, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.anomalies = append(r.anomalies, anomaly{checker, o, fmt.Sprintf(format, args...)})
}

// buildHistory merges the operations into the lab's history, which has the faults and any causal clients, and sets
// their indexes.
func (r *recorder) buildHistory(labHistory history.History) history.History {
	type entry struct {
		history.Op
		seq   int64
		index *int // receives the position in the merged history; may be nil
	}
	var entries []entry
	firstClient := 0
	r.labIndexes = make([]int, len(labHistory))
	for i, op := range labHistory {
		entries = append(entries, entry{Op: op, index: &r.labIndexes[i]})
		firstClient = max(firstClient, op.Process+1)
	}

	// Each operation is assigned to the first client that is idle.
	slices.SortStableFunc(r.ops, func(a, b *operation) int { return cmp.Compare(a.began, b.began) })
	var busyUntil []time.Duration
	for _, o := range r.ops {
		client := slices.IndexFunc(busyUntil, func(t time.Duration) bool { return t < o.began })
		if client < 0 {
			client = len(busyUntil)
			busyUntil = append(busyUntil, 0)
		}
		busyUntil[client] = o.ended

		invocation, completion := o.historyOps(firstClient + client)
		entries = append(entries, entry{invocation, o.beganSeq, &o.index}, entry{completion, o.endedSeq, nil})
	}

	slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Or(cmp.Compare(a.T, b.T), cmp.Compare(a.seq, b.seq)) })
	h := make(history.History, len(entries))
	for i, e := range entries {
		h[i] = e.Op
		h[i].Index = i
		if e.index != nil {
			*e.index = i
		}
	}
	return h
}

func (o *operation) historyOps(client int) (invocation, completion history.Op) {
	invocation = history.Op{
		Process: client, Type: history.Invoke, F: o.f, Bucket: o.bucket, Key: o.key, Value: o.id, Node: o.node, T: o.began,
		Blind: o.isBlind, Tagged: o.isConditional, Strict: o.quorums.strict == henge.On, Side: o.side,
		Linearizable: o.isLinearizable, KeepsExpiry: o.keepsExpiry, ClockError: o.clockError,
		Detail: fmt.Sprintf("%s, r=%v w=%v", o.feature, o.quorums.r, o.quorums.w),
	}
	if o.quorums.unsynced == henge.On {
		invocation.Detail += " unsynced"
	}
	if o.isFinal {
		invocation.Session = history.Final
	}
	if o.ttl > 0 {
		invocation.Expires = o.began + o.ttl
	} else if o.expiresAt != never {
		invocation.Expires = o.expiresAt
	}
	for _, v := range o.seen {
		invocation.Saw = append(invocation.Saw, v.id)
	}

	completion = history.Op{
		Process: client, Type: o.outcome, F: o.f, Bucket: o.bucket, Key: o.key, Value: o.id, Node: o.node, T: o.ended,
		Err: o.code, Detail: o.detail,
	}
	for _, v := range o.shown {
		completion.Values = append(completion.Values, v.id)
		completion.Dots = append(completion.Dots, v.dot)
		completion.Expires = v.expires
		if v.expires != 0 && v.expires != never {
			completion.Detail += fmt.Sprintf(" %s expires at %v", v.id, v.expires)
		}
	}
	if o.bucket == counterBucket {
		// The checker of linearizability sees only the counter of a hash.
		completion.Detail += strings.Join(completion.Values, " ")
		completion.Values, completion.Dots = nil, nil
		if o.number != 0 {
			completion.Values = []string{strconv.FormatInt(o.number, 10)}
		}
	}
	for _, r := range o.replicas {
		completion.Parts = append(completion.Parts, fmt.Sprint(r.Name, " ", r.Role, " ", r.Result, " ", r.Detail))
	}
	return invocation, completion
}

// A get that completes just before a slow put, at the same instant, must not seem to have begun after it.
func TestHistory_OrderWithinInstant(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := recorder{opened: time.Now()}
		put := r.begin(&operation{f: history.Put})
		time.Sleep(time.Second)
		r.end(r.begin(&operation{f: history.Get}))
		r.end(put)

		var order []history.F
		for _, op := range r.buildHistory(nil) {
			order = append(order, op.F)
		}
		if want := []history.F{history.Put, history.Get, history.Get, history.Put}; !slices.Equal(order, want) {
			t.Errorf("the history has %v, want %v", order, want)
		}
	})
}

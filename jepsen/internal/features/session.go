package features

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
	"github.com/hengedb/henge/replication/request"
)

// session is one client action. It records the requests that it sends, and has the methods of a bucket, so that
// library code such as Update and DeleteRange can run on it.
type session struct {
	*Workload
	id          int64
	r           *rand.Rand
	feature     string
	node        Node
	bucket, key string
	quorums     model.Quorums
	route       route
	maxAttempts int        // of a write whose outcome is unknown
	proxy       *proxyPlan // nil if writes go directly to the nodes

	prefersKey     func(bucket, key string) bool // see newKey; may be nil
	hasFewWrites   bool                          // the key remembers every operation of the run
	needsOneWinner bool                          // see henge.WriteOptions.OneWinner
	beforeRetry    func()                        // see retry; may be nil

	last  *model.Operation            // the latest get or put
	reads map[string][]model.Version  // by key: what the latest read returned
	puts  map[string]*model.Operation // by ID, to recognize retries

	isReplyUnknown bool // the latest Redis command has an unknown outcome
}

func (w *Workload) newSession(r *rand.Rand, feature string, node Node, bucket, key string) *session {
	return &session{
		Workload: w, id: w.lastSession.Add(1), r: r, feature: feature, node: node, bucket: bucket, key: key,
		reads: make(map[string][]model.Version), puts: make(map[string]*model.Operation),
	}
}

// errNodeDown means that a request was not sent.
var errNodeDown = fmt.Errorf("%w: the node is down", henge.ErrNotReady)

// errNodeDied replaces the response of a process that was killed, which no real client would receive.
var errNodeDied = fmt.Errorf("%w: the node died", henge.ErrTimeout)

// call runs a request on the session's node.
func (c *session) call(send func(Process) error) error {
	process := c.node.Process()
	if process == nil {
		return errNodeDown
	}

	err := send(process)
	if c.node.Process() != process {
		return errNodeDied
	}
	return err
}

// callBucket runs a request on the session's bucket, by its route.
func (c *session) callBucket(send func(kv.ExtendedBucket) error) error {
	switch {
	case c.usesDirectClient():
		return send(c.directClient.Bucket(c.bucket))
	case c.route == viaGoClient:
		return send(c.proxiedClient.Bucket(c.bucket))
	case c.route == viaPlainHTTP:
		return send(c.plainClients[c.node].Bucket(c.bucket))
	default:
		return c.call(func(n Process) error { return send(n.Bucket(c.bucket)) })
	}
}

func (c *session) usesDirectClient() bool { return c.route == viaGoClient && c.proxy == nil }

// start records the invocation of an operation.
func (c *session) start(f history.F, key string) *model.Operation {
	o := &model.Operation{Feature: c.feature, F: f, Bucket: c.bucket, Key: key, Node: c.node.Name()}
	o.LacksDeadline = c.route == viaPlainHTTP || c.route == viaProcess && c.IsRemote
	if c.route == viaGoClient {
		o.Node = model.AnyNode
	}
	if f != history.Get && f != history.Put {
		o.ID = c.newID(string(f[:1]))
	}
	return c.Begin(o)
}

// requestQuorums returns the options to send. A linearizable bucket rejects weaker ones than its own.
func (c *session) requestQuorums() model.Quorums {
	if c.isLinearizable(originalBucket(c.bucket)) && c.feature != model.FinalRead {
		return model.Quorums{}
	}
	return c.quorums
}

// finish records the completion of an operation.
func (c *session) finish(o *model.Operation, err error) {
	c.End(o)
	c.recordRequest(o, err)

	defaults, q := c.Config.quorums[c.bucket], c.requestQuorums()
	if c.hasNewQuorums.Load() && slices.Contains(model.SharedBuckets, c.bucket) && !c.isLinearizable(c.bucket) {
		defaults = model.Quorums{R: 1, W: 1, Unsynced: henge.On} // the weakest that may be in effect
	}
	o.Quorums = q.Or(defaults)

	// In a bucket that sets a coordinator, an inherited W does not exempt a condition from having one winner.
	inheritsLowW := q.W == 0 && defaults.W == 1 && o.Quorums.Unsynced != henge.On
	if inheritsLowW && o.IsConditional && !o.CanMerge() && c.hasCoordinator(c.bucket) {
		o.Quorums.W = henge.Quorum
	}

	isAbsent := errors.Is(err, henge.ErrNotFound) && !errors.Is(err, henge.ErrNoReplica)
	switch {
	case err == nil, o.F == history.Get && isAbsent:
		o.Outcome, o.Code, o.Detail = history.OK, "", ""
		return
	case o.F == history.Get, henge.OutcomeOf(err) == henge.None:
		o.Outcome = history.Fail
	default:
		o.Outcome = history.Info
	}

	o.Code, o.Detail = request.CodeOf(err), err.Error()
	if errors.Is(err, errNodeDied) {
		o.Code = "died"
	} else if errors.Is(err, os.ErrDeadlineExceeded) {
		o.Code = model.CodeSocketTimeout
	}
	if quorumErr, ok := errors.AsType[*henge.QuorumError](err); ok {
		o.Replicas = quorumErr.Replicas
	}

	// Every fault has an error code of its own, so this status is a bug even if the outcome is unknown.
	if response, ok := errors.AsType[*problem.Error](err); ok && response.Status == http.StatusInternalServerError {
		c.AddAnomaly("internal error", o, "%v failed with status 500: %v", o, err)
	}
}

func (w *Workload) newID(prefix string) string {
	return prefix + strconv.FormatInt(w.lastID.Add(1), 10)
}

// largeValueSizes are the thresholds at which the product sends, stores or caches a value differently.
var largeValueSizes = []int{16 << 10, 32 << 10, 64 << 10, 256 << 10, 1 << 20}

// newValue returns a unique value: its ID, its size, and padding.
func (c *session) newValue() []byte {
	size := draw.Pick(c.r, c.valueSizes...)
	if c.Enabled[WithLargeValues] && c.r.IntN(30) == 0 {
		// Every request to a shared key hashes all its siblings. One of the largest size keeps five real nodes on two
		// cores busy for seconds, which is a fault that the checkers do not know of.
		sizes := largeValueSizes
		if c.IsRemote && c.feature != Sequences {
			sizes = sizes[:len(sizes)-1]
		}
		size = draw.Pick(c.r, sizes...) + draw.Pick(c.r, -512, 1)
	}

	if c.Enabled[Indexes] {
		return encodeIndexed(c.newID("v"), size)
	}
	value := fmt.Appendf(nil, "%s %d ", c.newID("v"), size)
	return append(value, bytes.Repeat([]byte{'.'}, size-len(value))...)
}

// idOf returns the ID of a value. A damaged value has an ID that no write has.
func idOf(value []byte) string {
	if id, ok := decodeIndexed(value); ok {
		return id
	}
	fields := bytes.SplitN(value, []byte{' '}, 3)
	if len(fields) < 3 || string(fields[1]) != strconv.Itoa(len(value)) || len(bytes.Trim(fields[2], ".")) > 0 {
		return fmt.Sprintf("damaged value %.40q", value)
	}
	return string(fields[0])
}

// observe records a value as the result of a read.
func (w *Workload) observe(o *model.Operation, v henge.Value) {
	o.Replicas = v.Answers.Replicas
	o.UsedNoFallbacks = v.Answers.Got > 0 && v.Answers.Primary == v.Answers.Got

	for _, sibling := range v.Siblings {
		var err error
		switch original := originalBucket(o.Bucket); original {
		case model.CounterBucket:
			err = observeCounter(o, sibling.Data)
		case model.DocumentBucket:
			var d document
			err = json.Unmarshal(sibling.Data, &d)
			o.Number, o.Fields = d.Count, d.Fields
			for _, element := range d.Elements {
				o.Shown = append(o.Shown, model.Version{ID: element, Expires: w.ExpiryOf(sibling.Expires)})
			}
		default:
			o.Shown = append(o.Shown, model.Version{
				ID: idOf(sibling.Data), Dot: sibling.ID, Expires: w.ExpiryOf(sibling.Expires), Modified: sibling.Modified.Sub(w.Opened),
			})
		}
		if err != nil {
			w.AddAnomaly("phantom", o, "a read returned %.40q: %v", sibling.Data, err)
		}
	}
}

// Get implements kv.Bucket.
func (c *session) Get(ctx context.Context, key string, options henge.ReadOptions) (value henge.Value, err error) {
	q := c.requestQuorums()
	options.R, options.Strict = q.R, q.Strict
	options.UpdateAge = 0 // the history has no operation for a read that must be repeated
	o := c.start(history.Get, key)
	err = c.callBucket(func(b kv.ExtendedBucket) (err error) {
		value, err = b.Get(ctx, key, options)
		return err
	})
	c.finish(o, err)
	c.cluster.SawIf(o.IsOK() && c.usesDirectClient(), GotDirectly)

	hasOnlyFallbacks := value.Answers.Got > 0 && value.Answers.Primary == 0
	if hasOnlyFallbacks && errors.Is(err, henge.ErrNotFound) && !options.ForUpdate {
		c.AddAnomaly("phantom", o, "%v reported the key as absent, although no primary had responded", o)
	}
	if o.IsOK() {
		c.observe(o, value)
	}
	c.last, c.reads[key] = o, o.Shown
	return value, err
}

// startWrite records the invocation of a put or delete. A context or ETag must come from the session's latest read.
func (c *session) startWrite(f history.F, key string, value []byte, options henge.WriteOptions) *model.Operation {
	o := c.start(f, key)
	o.HasContext = options.Context != ""
	o.NeedsOneWinner = c.needsOneWinner
	o.IsConditional = options.IfMatch != "" || options.IfNoneMatch != ""
	o.IsBlind = !o.HasContext && !o.IsConditional
	if !o.IsBlind {
		o.Seen = c.reads[key]
	}
	if f == history.Delete {
		return o
	}

	o.ID, o.ExpiresAt = idOf(value), c.ExpiryOf(options.ExpiresAt)
	if options.ExpiresAt.IsZero() && options.TTL != henge.NoTTL {
		o.TTL = cmp.Or(options.TTL, c.defaultTTL)
	}
	o.KeepsExpiry = options.IfExpires != nil || c.feature == "updates" && len(o.Seen) > 0
	return o
}

func (c *session) writeOptions(options henge.WriteOptions) henge.WriteOptions {
	q := c.requestQuorums()
	options.W, options.Strict, options.Unsynced = q.W, q.Strict, q.Unsynced
	options.OneWinner = c.needsOneWinner
	return options
}

// Put implements kv.Bucket. A retry extends the operation of its first attempt.
func (c *session) Put(ctx context.Context, key string, value []byte, options henge.WriteOptions) (receipt henge.Receipt, err error) {
	o, isRetry := c.puts[idOf(value)]
	if !isRetry {
		o = c.startWrite(history.Put, key, value, options)
		c.puts[o.ID] = o
	}

	c.last = o
	return c.sendWrite(ctx, o, options, func(ctx context.Context, b kv.ExtendedBucket, options henge.WriteOptions) (henge.Receipt, error) {
		return b.Put(ctx, key, value, options)
	})
}

// Delete implements kv.Bucket. Unlike the other methods, it may be called concurrently if the session does not retry.
func (c *session) Delete(ctx context.Context, key string, options henge.WriteOptions) (henge.Receipt, error) {
	o := c.startWrite(history.Delete, key, nil, options)
	return c.sendWrite(ctx, o, options, func(ctx context.Context, b kv.ExtendedBucket, options henge.WriteOptions) (henge.Receipt, error) {
		return b.Delete(ctx, key, options)
	})
}

const maxPageRetries = 3

// Scan implements kv.Bucket. It reads each page through another node, and records a read of every key in the range.
func (c *session) Scan(ctx context.Context, options henge.ScanOptions) iter.Seq2[henge.Entry, error] {
	options.Values, options.Sorted, options.R = true, true, c.requestQuorums().R
	reads := make(map[string]*model.Operation)
	for _, key := range c.UsedKeys(c.bucket) {
		if key >= options.From && key < options.Before {
			reads[key] = c.start(history.Get, key)
			reads[key].IsScan = true
		}
	}

	var entries []henge.Entry
	var err error
	for page, retries := (henge.ScanPage{More: true}), 0; page.More && err == nil; {
		listed := len(entries)
		options.Cursor, options.Limit, options.Page = page.Cursor, 1+c.r.IntN(6), &page
		err = c.callBucket(func(b kv.ExtendedBucket) error {
			for entry, err := range b.Scan(ctx, options) {
				if err != nil {
					return err
				}
				entries = append(entries, entry)
			}
			return nil
		})
		c.node = c.DrawNode(c.r)

		// The cursor remains valid after an error.
		if err != nil && retries < maxPageRetries {
			retries++
			entries, page, err = entries[:listed], henge.ScanPage{Cursor: options.Cursor, More: true}, nil
			c.pause(draw.Between(c.r, 0, time.Second))
		}
	}

	for _, o := range reads {
		c.finish(o, err)
		o.Quorums.Strict = henge.On // scans read only primaries
	}
	for i, e := range entries {
		isOutOfOrder := i > 0 && (e.Key == entries[i-1].Key || (e.Key < entries[i-1].Key) != options.Reverse)
		if isOutOfOrder || e.Key < options.From || e.Key >= options.Before {
			c.AddAnomaly("scan order", reads[e.Key], "a scan of [%s, %s) listed %s as entry %d", options.From, options.Before, e.Key, i)
		}

		o := cmp.Or(reads[e.Key], &model.Operation{Bucket: c.bucket}) // the key may be newer than the scan
		c.observe(o, e.Value)
		c.reads[e.Key] = o.Shown
	}

	return func(yield func(henge.Entry, error) bool) {
		for _, e := range entries {
			c.pause(draw.Between(c.r, 1, time.Millisecond)) // so that the caller's requests do not share an instant
			if !yield(e, nil) {
				return
			}
		}
		if err != nil {
			yield(henge.Entry{}, err)
		}
	}
}

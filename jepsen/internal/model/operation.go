package model

import (
	"cmp"
	"fmt"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// Never is the expiry of a value without a TTL.
const Never = history.Never

// AnyNode is the node of a request whose client chooses the nodes itself.
const AnyNode = "client"

// CodeSocketTimeout is the Code of an operation whose client has given up on a connection at its deadline.
const CodeSocketTimeout = "socket_timeout"

// Version is one value of a key, as a read returned it.
type Version struct {
	ID       string        // of the write
	Dot      string        // distinguishes the copies of a write that was applied twice; empty if unknown
	Expires  time.Duration // 0 if unknown
	Modified time.Duration // its timestamp, which HTTP may round down; 0 if unknown
}

// Operation is one request. All times are true times since the start of the run.
type Operation struct {
	Feature      string
	F            history.F
	Bucket, Key  string
	Node         string
	Began, Ended time.Duration
	Outcome      history.Type
	Code         string // of the error
	Detail       string
	Replicas     []henge.ReplicaResult

	// The order of the invocation and the completion among all others, because many can share an instant.
	beganSeq, endedSeq int64

	ID      string    // identifies a write, and begins its value
	Seen    []Version // what a write's context or condition covers
	IsBlind bool      // a write that replaces whatever its coordinator finds
	// IsConditional marks a write that requires the key's versions to be exactly those in Seen.
	IsConditional  bool
	HasContext     bool
	NeedsOneWinner bool // the write of an update without a merge function
	IsAtomic       bool // a blind write that is committed like a conditional one

	Attempts      int           // by the application; those of the Go client count as one
	LacksDeadline bool          // its attempts went over HTTP without Attempt-Deadline
	IsCanceled    bool          // its caller did not wait for the result
	IsReplayed    bool          // a proxy sent it again, unknown to the client
	LastDeadline  time.Duration // the latest deadline of its attempts; 0 if no proxy has seen one
	LastSent      time.Duration // when a proxy began its last delivery
	LastDelivery  time.Duration // when a proxy had delivered all its attempts; 0 without a proxy

	// The expiry that a put or renewal sets, or an update on its field: after TTL if that is not 0, and otherwise at ExpiresAt.
	TTL, ExpiresAt time.Duration
	DocumentTTL    time.Duration // what an update or renewal sets on its whole document; 0 keeps the expiry
	KeepsExpiry    bool          // a put that inherits the expiry of the value that it replaces

	Shown           []Version     // what a read returned
	ShowsDuplicate  bool          // a concurrent write would hide a shown value as the duplicate of a replaced one
	Follows         *Operation    // the previous operation on the key in the same batch or transaction
	EarlierCommands int           // in its Redis pipeline or transaction
	AsOf            time.Duration // when a read judged expiry, if later than it ended
	IsScan          bool
	IsFinal         bool // a read of the converged state
	IsCache         bool // a read that may miss the expiry of a value, and TTL renewals

	Query       *Query // set for the query of an index, which has no Key
	IsConfirmed bool   // a read by a query, which never returns a proposal that loses

	Number      int64           // a counter's value, or a fencing token
	EditsField  bool            // an update of a hash that leaves its counter unchanged
	Removes     string          // the element that an update removes from its document
	RemovesMany bool            // an update that removes more entries than a document remembers
	EditsLabel  bool            // an update that also sets or increments a field which other updates of its document share
	Fields      map[string]bool // the expiring fields of a document that a read returned
	Edit        *DocumentEdit   // what a write does to a document in BasketBucket
	HeldTo      time.Duration   // when the holder of a lock stopped relying on it

	Quorums         Quorums // in effect, with the bucket's defaults applied
	UsedNoFallbacks bool
	IsOnRegister    bool // its bucket is linearizable, even if it may return a cached copy; set by the model, except in a Call

	Requests      []Request     // one for each attempt by the application
	ResentAt      time.Duration // when the latest of those began; may be 0 for the first
	HasProxyFault bool          // a proxy may have delayed or dropped an attempt or its response

	// Set by the model.
	isLinearizable  bool
	clockError      time.Duration // of the expiry that it sets
	index, endIndex int           // of the invocation and the completion in the history
	derived
}

// Request is one attempt of an operation, as the checker of availability sees it.
type Request struct {
	Node         string
	Session      int64 // the requests that a session begins at one instant are a batch or a pipeline
	Began, Ended time.Duration
	Quorums      Quorums // the most demanding that may have been in effect
	Code, Detail string  // of its error, if any
	IsCanceled   bool    // by its caller
}

// derived is what the model concludes about an operation from the faults and the allowances.
type derived struct {
	isDurable, isStrong, isExclusive bool          // see the package comment
	latestEffect                     time.Duration // see Model.findLatestEffect
	mayBeAppliedAsNew                bool          // see Model.mayOutliveBucket and Model.mayOutliveRecord
	mayMissEarlierItems              bool          // of its batch, which had not succeeded when its condition was evaluated
	isOrdered                        bool          // see Model.isOrdered
	earliestStamp, latestStamp       time.Duration
	timeError                        time.Duration // see Model.clockErrorOf
	earliestExpiry                   time.Duration // caches Model.earliestExpiry
}

// follows reports whether o comes after the other operation in one batch or transaction.
func (o *Operation) follows(other *Operation) bool {
	return o.Follows != nil && (o.Follows == other || o.Follows.follows(other))
}

// IsOK reports whether the operation has succeeded.
func (o *Operation) IsOK() bool { return o.Outcome == history.OK }

// MayHaveEffect reports whether the operation has succeeded, has an unknown outcome, or may be applied as a new one.
func (o *Operation) MayHaveEffect() bool { return o.Outcome != history.Fail || o.mayBeAppliedAsNew }

func (o *Operation) isWrite() bool { return o.F == history.Put || o.F == history.Delete }

// mayHaveBallot reports whether the operation may take its timestamp from a ballot instead of a clock.
func (o *Operation) mayHaveBallot() bool {
	return o.IsConditional || o.IsAtomic || o.KeepsExpiry || o.isLinearizable
}

// hasCondition reports whether the operation is a conditional write, or a command that is built on one.
func (o *Operation) hasCondition() bool {
	isUpdate := o.F == history.Update && (o.Bucket == CounterBucket || o.Edit != nil && o.HasContext)
	return o.IsConditional || o.IsAtomic || o.KeepsExpiry || isUpdate
}

// String describes the operation for an anomaly.
func (o *Operation) String() string {
	return fmt.Sprintf("%s %s (%s) at %.3fs", o.F, o.ID, o.Feature, o.Began.Seconds())
}

// Quorums are the options of a request, or the defaults of a bucket.
type Quorums struct {
	R, W             henge.Count
	Strict, Unsynced henge.Switch
}

// Or returns the quorums that a request has in a bucket with the given defaults.
func (q Quorums) Or(defaults Quorums) Quorums {
	return Quorums{
		R: cmp.Or(q.R, defaults.R, henge.Quorum), W: cmp.Or(q.W, defaults.W, henge.Quorum),
		Strict: cmp.Or(q.Strict, defaults.Strict), Unsynced: cmp.Or(q.Unsynced, defaults.Unsynced),
	}
}

// StrongQuorums are strict, synced majorities.
var StrongQuorums = Quorums{R: henge.Quorum, W: henge.Quorum, Strict: henge.On, Unsynced: henge.Off}

// CanMerge reports whether a write tells the cluster that its client expects siblings.
func (o *Operation) CanMerge() bool { return o.HasContext && !o.NeedsOneWinner }

package model

import (
	"time"

	"github.com/hengedb/henge/jepsen/evidence"
)

// The buckets. An operation's bucket selects its checkers.
const (
	SiblingsBucket = "orders"
	LWWBucket      = "sessions"
	DocumentBucket = "carts"
	CounterBucket  = "counters"
	LockBucket     = "locks"
	QuotaBucket    = "cache"
)

// SharedBuckets have plain keys, which most features share.
var SharedBuckets = []string{SiblingsBucket, LWWBucket}

// LongTTL outlasts every run, even by a wrong clock.
const LongTTL = 10 * time.Hour

// MaxSyncDelay is the longest fsync that a slow disk may take.
const MaxSyncDelay = 1500 * time.Millisecond

// FinalRead is the feature of the reads that establish the final state.
const FinalRead = "final read"

// GoClientName stands for the node of a request that the Go client has sent, because it chooses the nodes itself.
const GoClientName = "client"

// Options describes the cluster of a run, and what happened to it.
type Options struct {
	Nodes, Spares, Replicas int
	Linearizable            bool // LWWBucket and CounterBucket are linearizable
	MayFailOver             bool // nodes can miss their replica timeout without a fault, because of distance or a busy host

	Faults     []evidence.Fault // with the kinds of package lab, and including Changes
	Changes    []evidence.Fault // layout changes, for as long as they were in progress
	Removals   []time.Duration  // when those that remove a member began
	MaxLeaving int              // the most members that one of them removes
	Resizes    []Resize         // those that change Replicas, in the order in which they began
}

// MayBeLinearizable reports whether Options.Linearizable applies to a bucket.
func MayBeLinearizable(bucket string) bool { return bucket == LWWBucket || bucket == CounterBucket }

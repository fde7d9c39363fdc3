package keyqueue

import (
	"reflect"
	"sync"
	"time"
)

// Set holds the queues of a node or a client. The zero value is empty.
type Set struct {
	mu     sync.Mutex // also guards all queues, places and groups
	queues map[queueKey]*queue
}

type queueKey struct{ bucket, key string }

// Scope returns the queues of a bucket, for callers that do not share their requests.
func (s *Set) Scope(bucket string) Scope { return Scope{set: s, bucket: bucket} }

// Scope is the queues of one bucket. It has no exported methods, so that a public type can embed it for ScopeOf without
// adding to its API. The zero value admits every caller at once.
type Scope struct {
	set     *Set
	bucket  string
	owner   reflect.Type // of the buckets whose callers may share; nil if none may
	options Options
}

// Options are what a bucket adds to its requests. The callers in a group have equal options.
type Options struct {
	R, W    int
	Timeout time.Duration
	IsAlone bool // the application has turned sharing off; see Place.StopSharing

	// OneWinner keeps the updates that need a majority apart from those that do not, which would fail with them.
	OneWinner bool
}

func (s Scope) scope() Scope { return s }

// ScopeOf returns the Scope that bucket embeds, or the zero value.
func ScopeOf(bucket any) Scope {
	if b, ok := bucket.(interface{ scope() Scope }); ok {
		return b.scope()
	}
	return Scope{}
}

// Shared returns s for a bucket of the type B, whose callers may share their requests.
func Shared[B any](s Scope, o Options) Scope {
	s.owner = reflect.TypeFor[B]()
	s.options = o
	return s
}

// Unshared undoes Shared.
func Unshared(s Scope) Scope { return s.set.Scope(s.bucket) }

// CanShare reports whether the callers of bucket may share their requests. A type that embeds a bucket inherits its
// Scope, but must not share, because it can change the keys and values of its own requests.
func CanShare(bucket any) bool { return ScopeOf(bucket).owner == reflect.TypeOf(bucket) }

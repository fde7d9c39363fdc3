package features

import (
	"context"
	"net"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/api/wire"
)

// Cluster is a simulated or a real cluster, as its applications see it.
type Cluster interface {
	// Nodes returns all nodes, including those that are down or have not joined yet.
	Nodes() []Node
	// Members returns the nodes that belong to the cluster now, including those that are down.
	Members() []Node
	// Dial connects a client to the HTTP or Redis address of a node.
	Dial(ctx context.Context, address string) (net.Conn, error)
	// SawIf counts a rare event for the report, if it has occurred.
	SawIf(occurred bool, event string)
}

// Node is one machine of a cluster. Implementations must be comparable.
type Node interface {
	Name() string
	URL() string
	RedisAddr() string
	// Serving reports whether clients should use the node.
	Serving() bool
	// Side returns the value for history.Op.Side.
	Side() int
	// Process returns the running process, or nil if the node is down. If it returns another value after a request, the
	// response came from a killed process, and is discarded.
	Process() Process
}

// Process sends requests to one node, without retries. Implementations must be comparable.
type Process interface {
	Bucket(name string) kv.ExtendedBucket
	// NearCache returns a new near cache, which the cluster closes.
	NearCache(bucket string, maxAge time.Duration) kv.Bucket

	BucketProperties(ctx context.Context, name string) (henge.BucketProperties, error)
	CreateBucket(ctx context.Context, name string, settings henge.BucketChange) (henge.BucketProperties, error)
	SetBucket(ctx context.Context, name string, change henge.BucketChange) (henge.BucketProperties, error)
	DropBucket(ctx context.Context, name string) error
	ChangeSettings(ctx context.Context, change wire.SettingsChange) error

	// Backup adds a restore point to the run's backup, and returns the time that selects it.
	Backup(ctx context.Context, buckets []string) (at time.Time, isIncremental bool, err error)
	// Restore writes one bucket of a restore point over the bucket target.
	Restore(ctx context.Context, at time.Time, bucket, target string) error
}

package features

import (
	"context"
	"net"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/backup"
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
	// Process returns the running process, or nil if the node is down. If it returns another value after a request, the
	// response came from a killed process, and is discarded.
	Process() Process
}

// Process sends requests to one node, without retries. Implementations must be comparable.
type Process interface {
	Bucket(name string) kv.ExtendedBucket
	NearCache(bucket string, maxAge time.Duration) NearCache

	BucketProperties(ctx context.Context, name string) (henge.BucketProperties, error)
	CreateBucket(ctx context.Context, name string, settings henge.BucketChange) (henge.BucketProperties, error)
	SetBucket(ctx context.Context, name string, change henge.BucketChange) (henge.BucketProperties, error)
	DropBucket(ctx context.Context, name string) error
	ChangeSettings(ctx context.Context, change wire.SettingsChange) error

	CreateIndex(ctx context.Context, bucket, name string, fields ...string) (henge.Index, error)
	EnsureIndex(ctx context.Context, bucket, name string, fields ...string) error
	DropIndex(ctx context.Context, bucket, name string) error

	// Backups returns the source of a backup, or the target of a restore.
	Backups() backup.Cluster
}

// NearCache is the near cache of an embedded node or of the Go client.
type NearCache interface {
	kv.Bucket
	Close()
}

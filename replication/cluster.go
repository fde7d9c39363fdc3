package replication

import (
	"log/slog"
	"time"

	"github.com/hengedb/henge/replication/internal/admin"
	"github.com/hengedb/henge/replication/internal/changefeed"
	"github.com/hengedb/henge/replication/internal/consensus"
	"github.com/hengedb/henge/replication/internal/membership"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// This file exports the parts of the internal packages that package henge and the commands need to assemble a node.

type (
	// Member bootstraps or joins a cluster, follows the cluster state, and stops a node that was expelled.
	Member = membership.Node
	// MemberOptions configure NewMember.
	MemberOptions = membership.Options
	// MemberParts are the components that Member.Join needs and that are built after the Member.
	MemberParts = membership.Parts
	// Operator serves the administrative API: status, buckets, settings and layout changes.
	Operator = admin.Operator
	// Explainer reports which versions of a key each replica stores.
	Explainer = admin.Explainer
)

// DefaultMaxSkew is the default of the cluster setting skew_ms, the clock offset beyond which a node rejects writes.
const DefaultMaxSkew = ring.DefaultMaxSkew

var (
	// ErrConsensusRecord means that the node's persisted Paxos state cannot be read.
	ErrConsensusRecord = consensus.ErrBadRecord
	// ErrClonedNode means that another process runs with a copy of this node's data directory.
	ErrClonedNode = membership.ErrClonedNode
)

// NewMember creates a node's RPC endpoint and Paxos agent from the records in its store.
func NewMember(o MemberOptions) (*Member, error) { return membership.New(o) }

// Now returns the cluster time, which is the median of the members' wall clocks.
func (c *Coordinator) Now() time.Time { return c.clusterTime.Now() }

// NewStartNonce returns the nonce that identifies this start of the process. Later starts have higher nonces.
func NewStartNonce(now time.Time, random uint64) uint64 { return membership.Nonce(now, random) }

// Identify returns the node's name and zone. The given name and zone are used only until the node has become a member
// of a cluster; after that, the values in the stored cluster state take precedence.
func Identify(store *storage.Store, name, zone string, log *slog.Logger) (string, string, error) {
	return membership.Identify(store, name, zone, log)
}

// CursorLag measures how far a change feed consumer is behind. A feed cursor holds one position in each node's change
// log. The result logs is the number of change logs that the consumer has not yet read up to the given time. The result
// positions is a checksum of the cursor's positions, which changes whenever the consumer makes progress.
func CursorLag(cursor string, until time.Time) (logs int, positions uint64, err error) {
	return changefeed.UnreadLogs(cursor, until)
}

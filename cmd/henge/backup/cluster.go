package backup

import (
	"context"
	"errors"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/internal/backup"
	"github.com/hengedb/henge/replication/request"
)

var (
	errEmbeddedTokens = errors.New("cannot restore tokens through an embedded node; use backup.Remote or henge restore --tokens")
	errNoConnection   = errors.New("no direct connection to the member")
)

// Cluster is the source of a backup or the target of a restore. Get one from [Embedded] or [Remote].
type Cluster struct{ adapter backup.Cluster }

// Embedded returns the whole cluster of which node is a member. Restore points are dated by that node's clock or, if
// other members run in this process and are passed as peers, by the median of their clocks.
func Embedded(node *henge.Node, peers ...*henge.Node) Cluster { return Cluster{embedded{node, peers}} }

// Remote returns the cluster of a client. Restore points are dated by the clock of the node that responds. With
// [client.Options.Bulk], backups and restores yield to other requests.
func Remote(c *client.Client) Cluster { return Cluster{remote{c}} }

type embedded struct {
	*henge.Node
	peers []*henge.Node
}

// Keys implements backup.Node.
func (e embedded) Keys(bucket string) backup.Keys { return e.Bucket(bucket) }

// Settings implements backup.Cluster.
func (e embedded) Settings(context.Context) (wire.Settings, error) {
	settings, err := e.Node.Settings()
	return wire.SettingsOf(settings), err
}

// ExportTokens implements backup.Cluster.
func (e embedded) ExportTokens(context.Context) ([]wire.TokenRecord, error) {
	settings, err := e.Node.Settings()
	tokens := []wire.TokenRecord{}
	for _, t := range settings.Tokens.All() {
		tokens = append(tokens, wire.TokenRecordOf(t))
	}
	return tokens, err
}

// ImportToken implements backup.Cluster. Only the HTTP API validates and audits the import of a token.
func (embedded) ImportToken(context.Context, wire.TokenRecord) (wire.ImportedToken, error) {
	return wire.ImportedToken{}, errEmbeddedTokens
}

// WithMember implements backup.Cluster.
func (e embedded) WithMember(m request.MemberStatus, use func(backup.Node) error) error {
	for _, n := range e.peers {
		if n.ID() == m.ID {
			return use(embedded{Node: n})
		}
	}
	return errNoConnection
}

type remote struct{ *client.Client }

// Keys implements backup.Node.
func (r remote) Keys(bucket string) backup.Keys { return r.Bucket(bucket) }

// WithMember implements backup.Cluster.
func (remote) WithMember(request.MemberStatus, func(backup.Node) error) error { return errNoConnection }

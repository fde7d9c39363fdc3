//go:build long

package released

import (
	"errors"
	"log/slog"
	"slices"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/secret"
	"github.com/hengedb/henge/storage"
)

// outdatedNode is a stub of a member that runs an outdated release. It announces that release's format level in gossip and in
// the RPC handshake, and serves no call.
type outdatedNode struct {
	endpoint *rpc.Endpoint
	stop     func()
}

// outdatedPeer returns the gossip metadata of a member that runs the release which has written the given state.
func outdatedPeer(name string, state *ring.State) ring.Peer {
	member := state.Members[slices.IndexFunc(state.Members, func(m ring.Member) bool { return m.Name == name })]
	return ring.Peer{
		ID: member.ID, Name: name, RPC: name + ":7421", Nonce: 1,
		Cluster: state.Cluster, Doc: state.Name(), Level: state.Format, Secured: true,
	}
}

// startOutdated starts a stub in the place of a member. The snapshot must have a secret.
func (c *cluster) startOutdated(name string, state *ring.State) *outdatedNode {
	c.t.Helper()
	self := outdatedPeer(name, state)
	host := c.net.Host(name)

	guard := must.Get(secret.NewGuard(must.Get(secret.Parse([]byte(c.snapshot.Secret)))(c.t), secret.Options{
		Node: self.ID, Now: time.Now, Plain: func() bool { return false }, Logger: slog.New(slog.DiscardHandler),
	}))(c.t)
	hello := rpc.Hello{Node: self.ID, Nonce: self.Nonce, Name: name, Cluster: self.Cluster, Document: state.Version, Level: self.Level}
	endpoint := must.Get(rpc.New(rpc.Options{Self: func() rpc.Hello { return hello }, Network: host, Guard: guard}))(c.t)
	endpoint.Serve(must.Get(host.Listen(self.RPC))(c.t))

	member := c.table.Join(host, self)
	stop := func() {
		must.Do(c.t, errors.Join(member.Close(), endpoint.Close()))
		host.Kill()
	}
	return &outdatedNode{endpoint: endpoint, stop: stop}
}

// readState returns the cluster state on the disk of a node that is not running.
func (c *cluster) readState(name string) *ring.State {
	c.t.Helper()
	store := must.Get(storage.Open(storeDir, storage.Options{FS: c.snapshot.disks[name], CacheBytes: 1 << 20}))(c.t)
	raw, err := store.Meta.Document()
	must.Do(c.t, errors.Join(err, store.Close()))
	return must.Get(ring.Decode(raw))(c.t)
}

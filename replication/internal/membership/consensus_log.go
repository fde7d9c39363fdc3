package membership

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// consensusLog implements consensus.Log on the store's metadata.
type consensusLog struct{ store *storage.Store }

// metaAcceptor is the metadata key of the Paxos acceptor record.
const metaAcceptor = "acceptor"

// LoadAcceptor returns the acceptor record, or nil if there is none.
func (l consensusLog) LoadAcceptor() ([]byte, error) { return l.store.Meta.Read(metaAcceptor) }

// SaveAcceptor persists the acceptor record.
func (l consensusLog) SaveAcceptor(ctx context.Context, b []byte) error {
	return l.store.Meta.Save(ctx, metaAcceptor, b)
}

// LoadState returns the encoded cluster state, or nil if there is none.
func (l consensusLog) LoadState() ([]byte, error) { return l.store.Meta.Document() }

// SaveState persists a cluster state, after raising the data directory's format version to the version that the state
// requires. It first binds the store permanently to the state's cluster ID, so that a state of another cluster is
// rejected before it can upgrade the directory.
func (l consensusLog) SaveState(ctx context.Context, state *ring.State) error {
	if err := l.store.Meta.BindCluster(ctx, state.Cluster); err != nil {
		return err
	}
	if err := l.store.Directory.RaiseLevel(state.Format); err != nil {
		return err
	}
	return l.store.Meta.SaveDocument(ctx, state.Raw())
}

// metaDiscarded is the metadata key of the list of cluster states that "henge layout force" discarded. Each state is
// archived under this key, a slash and its name.
const metaDiscarded = "aside"

// LoadDiscarded returns the names of the cluster states that were discarded when "henge layout force" bypassed
// consensus.
func (l consensusLog) LoadDiscarded() ([]string, error) {
	raw, err := l.store.Meta.Read(metaDiscarded)
	if err != nil || raw == nil {
		return nil, err
	}
	var names []string
	if err := json.Unmarshal(raw, &names); err != nil {
		return nil, fmt.Errorf("decode list of discarded cluster states: %w", err)
	}
	return names, nil
}

// SaveDiscarded archives a cluster state that "henge layout force" has replaced, and adds its name to the list that
// LoadDiscarded returns. That read-modify-write needs no lock, because the consensus agent serializes these calls.
func (l consensusLog) SaveDiscarded(ctx context.Context, name string, raw []byte) error {
	names, err := l.LoadDiscarded()
	if err != nil {
		return err
	}
	if err := l.store.Meta.Save(ctx, metaDiscarded+"/"+name, raw); err != nil {
		return err
	}
	if slices.Contains(names, name) {
		return nil
	}
	list, err := json.Marshal(append(names, name))
	if err != nil {
		return err
	}
	return l.store.Meta.Save(ctx, metaDiscarded, list)
}

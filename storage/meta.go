package storage

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"

	"github.com/cockroachdb/pebble/v2"
)

// Meta stores the node's meta records, such as its ID and the cluster state. It also keeps a copy of them in memory,
// because they are few and no other node could restore them if their block became corrupt.
type Meta struct {
	engine    *engine
	db        *database
	commits   *Committer
	bindSem   semaphore // serializes BindCluster
	recordSem semaphore // guards byName; held across a write, so that memory and disk agree
	byName    map[string][]byte
}

// load reads all meta records into memory. A store that cannot read them is unusable, because they include the node ID
// and its Paxos promises.
func (m *Meta) load() error {
	lower, upper := sectionMeta.bounds()
	err := m.db.iterate(context.Background(), lower, upper, func(key, value []byte) error {
		m.byName[string(key[1:])] = cloneValue(value)
		return nil
	})
	if errors.Is(err, ErrCorrupt) {
		err = fmt.Errorf("%w: the node's identity records are corrupt; move the directory away and start with an empty one, as after a disk loss; the other replicas will refill it", err)
	}
	return err
}

// snapshotLocked returns a copy of all records. The caller holds recordSem.
func (m *Meta) snapshotLocked() map[string][]byte { return maps.Clone(m.byName) }

// put writes one record and waits for the WAL fsync. The caller must have called engine.enter.
func (m *Meta) put(ctx context.Context, name string, value []byte) error {
	values := map[string][]byte{name: append([]byte{}, value...)}
	if err := m.putAll(ctx, m.db.pebble.NewBatch(), values, func() {}); err != nil {
		return fmt.Errorf("save meta record %q: %w", name, err)
	}
	return nil
}

// putAll writes records atomically with b and waits for the WAL fsync. A nil value deletes the record. onApplied runs
// once the batch is visible.
func (m *Meta) putAll(ctx context.Context, b *pebble.Batch, values map[string][]byte, onApplied func()) error {
	var err error
	for name, value := range values {
		err = errors.Join(err, setOrDelete(b, metaKey(name), value))
	}
	if err == nil {
		err = m.recordSem.acquire(ctx, m.engine.fault)
	}
	if err != nil {
		return errors.Join(err, b.Close())
	}
	applied := func() {
		for name, value := range values {
			m.byName[name] = value
			if value == nil {
				delete(m.byName, name)
			}
		}
		onApplied()
	}
	return m.commits.submit(b, m.recordSem.release, applied).Wait(ctx)
}

// putUnsynced writes a numeric record without starting an fsync, so it becomes durable with the next write. It blocks
// for as long as the disk does. The caller must have called engine.enter.
func (m *Meta) putUnsynced(name string, n uint64) error {
	value := binary.BigEndian.AppendUint64(nil, n)
	b := m.db.pebble.NewBatch()
	err := b.Set(metaKey(name), value, nil)
	if err == nil {
		err = m.recordSem.acquire(context.Background(), m.engine.fault)
	}
	if err != nil {
		return errors.Join(err, b.Close())
	}
	return m.commits.applyUnsynced(b, m.recordSem.release, func() { m.byName[name] = value })
}

// Document returns the saved cluster state, or nil if there is none.
func (m *Meta) Document() ([]byte, error) { return m.enterAndGet(metaClusterState) }

// SaveDocument saves the encoded cluster state, and returns nil once it is durable.
func (m *Meta) SaveDocument(ctx context.Context, raw []byte) error {
	if err := m.engine.enter(); err != nil {
		return err
	}
	defer m.engine.gate.leave()

	previous, readErr := m.get(metaClusterState)
	if err := m.put(ctx, metaClusterState, raw); err != nil || previous != nil && readErr == nil {
		return err
	}

	// A small store may not flush for months. Start a flush now, so that the node keeps its ID and its cluster even if its
	// WAL is deleted, and can be repaired without an operator.
	return m.engine.runDetached(func() {}, func() error {
		_, err := m.db.pebble.AsyncFlush()
		return err
	})
}

// Read returns a copy of the record that Save stored under name, or nil if there is none.
func (m *Meta) Read(name string) ([]byte, error) { return m.enterAndGet(metaUserPrefix + name) }

// Save stores a small record under name, and returns nil once it is durable. If ctx ends first, the record may still be
// written later. Concurrent saves under one name are applied in an unspecified order.
func (m *Meta) Save(ctx context.Context, name string, value []byte) error {
	return m.enterAndPut(ctx, metaUserPrefix+name, value)
}

// BindCluster durably binds the store to a cluster, unless it is bound to that cluster already. It returns ErrCluster
// if the store belongs to a different one.
func (m *Meta) BindCluster(ctx context.Context, cluster string) error {
	if err := m.bindSem.acquire(ctx, m.engine.fault); err != nil {
		return err
	}
	defer m.bindSem.release()
	bound, err := m.enterAndGet(metaCluster)
	switch {
	case err != nil:
		return err
	case bound == nil:
		return m.enterAndPut(ctx, metaCluster, []byte(cluster))
	case string(bound) != cluster:
		return fmt.Errorf("%w: %s holds data of cluster %s and cannot serve cluster %s", ErrCluster, m.engine.dir, bound, cluster)
	}
	return m.commits.Barrier(ctx)
}

func (m *Meta) enterAndGet(name string) ([]byte, error) {
	if err := m.engine.enter(); err != nil {
		return nil, err
	}
	defer m.engine.gate.leave()
	return m.get(name)
}

// get returns a record, or nil if there is none. The caller must have called engine.enter.
func (m *Meta) get(name string) ([]byte, error) {
	raw, err := m.db.get(metaKey(name))
	if err != nil && isCorruption(err) {
		m.engine.counters.CorruptReads.Add(1)
		err = fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if err != nil {
		return nil, fmt.Errorf("read meta record %q: %w", name, err)
	}
	return raw, nil
}

// getUint64 returns a numeric record, or 0 if there is none. The caller must have called engine.enter.
func (m *Meta) getUint64(name string) (uint64, error) {
	raw, err := m.get(name)
	if err != nil || raw == nil {
		return 0, err
	}
	if len(raw) != 8 {
		return 0, fmt.Errorf("read meta record %q: %w: got %d bytes, want 8", name, ErrCorrupt, len(raw))
	}
	return binary.BigEndian.Uint64(raw), nil
}

func (m *Meta) enterAndPut(ctx context.Context, name string, value []byte) error {
	if err := m.engine.enter(); err != nil {
		return err
	}
	defer m.engine.gate.leave()
	return m.put(ctx, name, value)
}

func (m *Meta) putUint64(ctx context.Context, name string, n uint64) error {
	return m.put(ctx, name, binary.BigEndian.AppendUint64(nil, n))
}

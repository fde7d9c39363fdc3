package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"

	"github.com/cockroachdb/pebble/v2"
	"github.com/dgraph-io/badger/v4"
	"github.com/hengedb/henge"
	"go.etcd.io/bbolt"
)

// embeddedStore is a store that runs inside this process, with its default options. Put returns after an fsync. Get
// copies the value, as a caller must if it uses the value after the call.
type embeddedStore interface {
	target
	// Scan calls visit with every value, in key order.
	Scan(ctx context.Context, visit func(value []byte)) error
}

// embeddedSystems returns the systems of -embedded in table order.
func embeddedSystems() []system {
	return []system{
		{name: hengeCommand, embed: embedHenge}, {name: "bbolt", embed: embedBolt}, {name: "badger", embed: embedBadger}, {name: "pebble", embed: embedPebble},
	}
}

type hengeStore struct {
	node *henge.Node
	keys *henge.Bucket
}

func embedHenge(ctx context.Context, dir string) (embeddedStore, error) {
	node, err := henge.Open(ctx, dir, henge.Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return nil, err
	}
	return hengeStore{node, node.Bucket(bucketName)}, nil
}

func (s hengeStore) Get(ctx context.Context, key string) error {
	_, err := s.keys.Get(ctx, key, henge.ReadOptions{})
	return err
}

func (s hengeStore) Put(ctx context.Context, key string, value []byte) error {
	_, err := s.keys.Put(ctx, key, value, henge.WriteOptions{})
	return err
}

func (s hengeStore) Scan(ctx context.Context, visit func([]byte)) error {
	for entry, err := range s.keys.Scan(ctx, henge.ScanOptions{Values: true, Sorted: true}) {
		if err != nil {
			return err
		}
		visit(entry.Value.Latest())
	}
	return nil
}

func (s hengeStore) Close() error { return s.node.Close() }

type boltStore struct{ *bbolt.DB }

func embedBolt(_ context.Context, dir string) (embeddedStore, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	db, err := bbolt.Open(filepath.Join(dir, "db"), 0o600, nil)
	if err != nil {
		return nil, err
	}

	err = db.Update(func(tx *bbolt.Tx) error {
		_, err := tx.CreateBucket([]byte(bucketName))
		return err
	})
	if err != nil {
		return nil, errors.Join(err, db.Close())
	}
	return boltStore{db}, nil
}

// setCallers lets bbolt commit a batch as soon as all callers have joined it, instead of after 10 ms. The other stores
// group their commits without being told.
func setCallers(store embeddedStore, callers int) {
	if s, ok := store.(boltStore); ok {
		s.MaxBatchSize = callers
	}
}

func (s boltStore) Get(_ context.Context, key string) error {
	return s.View(func(tx *bbolt.Tx) error {
		if bytes.Clone(tx.Bucket([]byte(bucketName)).Get([]byte(key))) == nil {
			return fmt.Errorf("key %s not found", key)
		}
		return nil
	})
}

func (s boltStore) Put(_ context.Context, key string, value []byte) error {
	put := func(tx *bbolt.Tx) error { return tx.Bucket([]byte(bucketName)).Put([]byte(key), value) }
	if s.MaxBatchSize == 1 {
		return s.Update(put)
	}
	return s.Batch(put)
}

func (s boltStore) Scan(_ context.Context, visit func([]byte)) error {
	return s.View(func(tx *bbolt.Tx) error {
		return tx.Bucket([]byte(bucketName)).ForEach(func(_, value []byte) error {
			visit(value)
			return nil
		})
	})
}

type badgerStore struct{ *badger.DB }

func embedBadger(_ context.Context, dir string) (embeddedStore, error) {
	db, err := badger.Open(badger.DefaultOptions(dir).WithSyncWrites(true).WithLoggingLevel(badger.ERROR))
	return badgerStore{db}, err
}

func (s badgerStore) Get(_ context.Context, key string) error {
	return s.View(func(tx *badger.Txn) error {
		item, err := tx.Get([]byte(key))
		if err == nil {
			_, err = item.ValueCopy(nil)
		}
		return err
	})
}

func (s badgerStore) Put(_ context.Context, key string, value []byte) error {
	return s.Update(func(tx *badger.Txn) error { return tx.Set([]byte(key), value) })
}

func (s badgerStore) Scan(_ context.Context, visit func([]byte)) error {
	return s.View(func(tx *badger.Txn) (err error) {
		// Prefetching starts a goroutine per value, which only slows a scan of values that are stored with their keys.
		it := tx.NewIterator(badger.IteratorOptions{PrefetchValues: false})
		defer it.Close()

		for it.Rewind(); it.Valid() && err == nil; it.Next() {
			err = it.Item().Value(func(value []byte) error {
				visit(value)
				return nil
			})
		}
		return err
	})
}

type pebbleStore struct{ *pebble.DB }

func embedPebble(_ context.Context, dir string) (embeddedStore, error) {
	db, err := pebble.Open(dir, &pebble.Options{Logger: discardLogger{}})
	return pebbleStore{db}, err
}

func (s pebbleStore) Get(_ context.Context, key string) error {
	value, closer, err := s.DB.Get([]byte(key))
	if err != nil {
		return err
	}
	runtime.KeepAlive(bytes.Clone(value))
	return closer.Close()
}

func (s pebbleStore) Put(_ context.Context, key string, value []byte) error {
	return s.Set([]byte(key), value, pebble.Sync)
}

func (s pebbleStore) Scan(ctx context.Context, visit func([]byte)) error {
	it, err := s.NewIterWithContext(ctx, nil)
	if err != nil {
		return err
	}
	for it.First(); it.Valid(); it.Next() {
		visit(it.Value())
	}
	return it.Close()
}

// discardLogger silences Pebble, which also returns its errors.
type discardLogger struct{}

func (discardLogger) Infof(string, ...any)  {}
func (discardLogger) Errorf(string, ...any) {}

// Fatalf panics, because Pebble requires that it does not return.
func (discardLogger) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }

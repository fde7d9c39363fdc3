package main

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
)

// faultyStore is a conditional store for one caller, whose third write of a key has a defect.
type faultyStore struct {
	target
	values map[string][]byte
	writes int
	defect func(old, value []byte) ([]byte, error) // returns what is stored instead; optional
}

func (s *faultyStore) Read(_ context.Context, r *record) ([]byte, error) { return s.values[r.key], nil }

func (s *faultyStore) Swap(ctx context.Context, records []*record, values [][]byte) (err error) {
	for i, r := range records {
		err = errors.Join(err, s.Update(ctx, r.key, func([]byte) []byte { return values[i] }))
	}
	return err
}

func (s *faultyStore) Update(_ context.Context, key string, modify func([]byte) []byte) (err error) {
	value := modify(s.values[key])
	s.writes++
	if s.writes == 3 && s.defect != nil {
		value, err = s.defect(s.values[key], value)
	}
	s.values[key] = value
	return err
}

// A turn is rejected if one write among many has failed, was lost or was applied twice.
func TestConditional_VerifyFindsDefects(t *testing.T) {
	for name, tc := range map[string]struct {
		defect func(old, value []byte) ([]byte, error)
		want   string
	}{
		"correct": {},
		"failed":  {func(_, value []byte) ([]byte, error) { return value, errors.New("timeout") }, "failed: timeout"},
		"lost":    {func(old, _ []byte) ([]byte, error) { return old, nil }, "were acknowledged"},
		"twice":   {func(_, value []byte) ([]byte, error) { return newValue(0, counterOf(value)+1), nil }, "were acknowledged"},
	} {
		for op, write := range map[string]conditionalWrite{"create": createKey, "swap": swapKey, "batch": swapBatch, "update": updateKey} {
			var records []*record
			for range 5 * swapsPerBatch {
				records = append(records, newRecord())
			}
			turn := newConditionalTurn(&faultyStore{values: map[string][]byte{}, defect: tc.defect}, write, records)

			var failed error
			for range 5 {
				failed = errors.Join(failed, turn.Put(t.Context(), "", make([]byte, 20)))
			}
			err := turn.verify(t.Context())
			if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) || (failed != nil) != (name == "failed") {
				t.Errorf("%s, %s: the requests returned %v and the verification %v, want %q", op, name, failed, err, tc.want)
			}
		}
	}
}

func TestConditional_ValueSize(t *testing.T) {
	for size, want := range map[int]int{0: counterBytes, 8: 8, 100: 100, 1024: 1024} {
		if value := newValue(size, 7); len(value) != want || counterOf(value) != 7 {
			t.Errorf("size %d: %d bytes with the counter %d, want %d and 7", size, len(value), counterOf(value), want)
		}
	}
}

// Every client enforces its conditions, so that none is measured doing less than the others.
func TestConditional_StoresEnforceConditions(t *testing.T) {
	must.SkipUnlessLong(t)
	binary := hengeBinary(t)
	for _, name := range []string{hengeCommand, hengeLinearizable, etcdName} {
		t.Run(name, func(t *testing.T) {
			c := startTestCluster(t, name, binary)
			store, ok := must.Get(c.open(t.Context()))(t).(conditionalStore)
			if !ok {
				t.Fatal("the client has no conditional writes")
			}
			defer func() { must.Do(t, store.Close()) }()

			checkStaleSwaps(t, store, 1)
			checkStaleSwaps(t, store, swapsPerBatch)
			checkContendedUpdates(t, store)
			if c.sys.isHenge() {
				checkBucketKind(t, c)
			}
		})
	}
}

// checkStaleSwaps checks that a write of n keys fails if the last one exists for a create, or has changed for a swap.
func checkStaleSwaps(t *testing.T, store conditionalStore, n int) {
	t.Helper()
	turn := &conditionalTurn{conditionalStore: store}
	for _, op := range []string{"create", "swap"} {
		var records []*record
		for range n {
			records = append(records, newRecord())
		}
		if op == "swap" {
			must.Do(t, turn.swap(t.Context(), records, 20))
		}

		last := records[n-1]
		must.Do(t, store.Put(t.Context(), last.key, newValue(20, 99)))
		err := turn.swap(t.Context(), records, 20)
		if stored := counterOf(must.Get(store.Read(t.Context(), last))(t)); err == nil || stored != 99 {
			t.Errorf("a stale %s of %d keys returned %v and left the counter %d, want an error and 99", op, n, err, stored)
		}
	}
}

// checkContendedUpdates checks that concurrent updates of one key all count, and that a swap can follow them.
func checkContendedUpdates(t *testing.T, store conditionalStore) {
	t.Helper()
	const updates = 20
	records := []*record{newRecord()}
	turn := newConditionalTurn(store, updateKey, records)
	must.Do(t, turn.swap(t.Context(), records, 20))

	must.Do(t, forEachRecord(t.Context(), make([]*record, updates), func(ctx context.Context, _ *record) error { return turn.Put(ctx, "", nil) }))
	must.Do(t, turn.verify(t.Context()))
	must.Do(t, turn.swap(t.Context(), records, 20))
	if got := counterOf(must.Get(store.Read(t.Context(), records[0]))(t)); got != updates+2 {
		t.Errorf("the counter is %d, want %d", got, updates+2)
	}
}

// checkBucketKind checks that only the system "linearizable" has a linearizable bucket.
func checkBucketKind(t *testing.T, c *cluster) {
	t.Helper()
	must.Do(t, withHengeClient(c.config, func(h *client.Client) error {
		_, err := h.CreateBucket(t.Context(), bucketName, client.BucketChange{Linearizable: new(c.sys.name == hengeLinearizable)})
		return err // the bucket exists, so this fails if the property differs
	}))
}

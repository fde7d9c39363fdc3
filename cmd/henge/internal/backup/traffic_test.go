package backup

import (
	"context"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// countingStore is a local directory that has ETags, as object storage does, and counts its requests.
type countingStore struct {
	Store
	virtual                    map[string]bool // empty files that exist only in Stat and List
	saves, opens, stats, lists atomic.Int64
	manifestBytes              int
}

func (s *countingStore) ReplaceManifest(ctx context.Context, oldTag string, data []byte) (string, error) {
	s.saves.Add(1)
	s.manifestBytes = len(data)
	return s.Store.ReplaceManifest(ctx, oldTag, data)
}

func (s *countingStore) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	s.opens.Add(1)
	return s.Store.Open(ctx, name)
}

func (s *countingStore) Stat(ctx context.Context, name string) (size int64, etag string, err error) {
	s.stats.Add(1)
	if !s.virtual[name] {
		size, _, err = s.Store.Stat(ctx, name)
	}
	return size, name, err
}

func (s *countingStore) List(ctx context.Context) (map[string]string, error) {
	s.lists.Add(1)
	etags, err := s.Store.List(ctx)
	for name := range etags {
		etags[name] = name
	}
	for name := range s.virtual {
		etags[name] = name
	}
	return etags, err
}

// The number of requests of a run does not depend on the history, and that of its manifest writes not on the buckets.
func TestBackup_Traffic(t *testing.T) {
	const buckets, interval, filesPerBucket = 40, 15 * time.Minute, 30
	points := 300
	if must.IsLong(t) {
		points = 28_800 // ten times the history of --every 15m --keep 30d
	}

	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		for i := range buckets - 1 {
			must.Get(c.CreateBucket(t.Context(), fmt.Sprint("b", i), wire.BucketChange{Changes: new(true)}))(t)
		}
		newest := mustBackup(t, c, dir).point.Began

		// Invent a history in which each bucket has an expired full backup and one long chain. Bucket b0 changes in every run.
		store := &countingStore{Store: localStore(dir), virtual: map[string]bool{}}
		d := must.Get(openDirectory(t.Context(), localStore(dir), WriteLock))(t)
		d.Points = nil
		for i := range points {
			at := newest.Add(time.Duration(i-points) * interval)
			d.Points = append(d.Points, RestorePoint{Began: at, Ended: at, Buckets: buckets})
		}
		for name, h := range d.Buckets {
			f := h.Files[0]
			must.Do(t, store.Remove(t.Context(), f.Name))
			h.Files = nil
			for i, p := range d.Points {
				if i < filesPerBucket || name == "b0" {
					f.Began, f.Ended = p.Began, p.Ended
					f.Full = i < 2
					f.Name = dataFileName(name, p.Began, f.Full)
					f.ETag, f.Bytes = f.Name, 0
					h.Files = append(h.Files, f)
					store.virtual[f.Name] = true
				}
			}
		}
		must.Do(t, d.save(t.Context()))
		must.Do(t, d.Close())

		var notices strings.Builder
		c.put(t, "b0", "k", "v")
		must.Get(Backup(t.Context(), c, store, Options{Keep: time.Duration(points-2) * interval, Notify: func(text string) { notices.WriteString(text) }}))(t)
		wantContains(t, notices.String(), "deleted 40 files")

		t.Logf("%d manifest writes of %d bytes for %d files, %d downloads, %d listings, %d stats",
			store.saves.Load(), store.manifestBytes, len(store.virtual), store.opens.Load(), store.lists.Load(), store.stats.Load())
		if store.saves.Load() != 2 || store.opens.Load() != 0 || store.lists.Load() != 1 || store.stats.Load() > 3*buckets {
			t.Error("want 2 manifest writes, no download, 1 listing, and at most 3 stats per bucket")
		}
	})
}

// Files that were copied to object storage are downloaded once, and then recognized by their new ETags.
func TestBackup_CopiedDirectory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		mustBackup(t, c, dir)
		store := &countingStore{Store: localStore(dir)}
		for range 3 {
			must.Get(Backup(t.Context(), c, store, Options{}))(t)
		}
		if n := store.opens.Load(); n != 1 {
			t.Errorf("got %d downloads, want 1", n)
		}
	})
}

// stuckKeys is a bucket whose scans wait until they are canceled.
type stuckKeys struct{ Keys }

func (stuckKeys) Scan(ctx context.Context, _ request.ScanOptions) iter.Seq2[request.Entry, error] {
	<-ctx.Done()
	return failWith[request.Entry](ctx.Err())
}

// Finished buckets are committed when a backup is interrupted, and while it runs if it is long.
func TestBackup_KeepsFinishedBuckets(t *testing.T) {
	for duration, missingMeanwhile := range map[time.Duration][]string{time.Second: {"default", "stuck"}, 3 * time.Minute: {"stuck"}} {
		synctest.Test(t, func(t *testing.T) {
			c, store := startCluster(t, 0), localStore(t.TempDir())
			c.put(t, "stuck", "k", "v")
			c.wrap = func(bucket string, keys Keys) Keys {
				if bucket == "stuck" {
					return stuckKeys{keys}
				}
				return keys
			}

			var reported atomic.Int64
			wantMissing := func(want ...string) {
				d := must.Get(openDirectory(t.Context(), store, ReadLock))(t)
				d.ReportUnlisted(func(text string) { t.Error(text) })
				if got := d.Points[0]; !slices.Equal(got.Missing, want) || got.Buckets != int(reported.Load()) {
					t.Errorf("after %v and %d reports: got %+v, want %q missing", duration, reported.Load(), got, want)
				}
				must.Do(t, d.Close())
			}

			ctx, interrupt := context.WithCancel(t.Context())
			done := make(chan error)
			go func() {
				_, err := Backup(ctx, c, store, Options{Report: func(Result) error {
					reported.Add(1)
					return nil
				}})
				done <- err
			}()
			time.Sleep(duration)
			wantMissing(missingMeanwhile...)

			interrupt()
			if err := <-done; exit.Of(err) != exit.Interrupted {
				t.Errorf("got %v, want an interrupt", err)
			}
			wantMissing("stuck")
		})
	}
}

// sizedStore rejects a file that comes without an expected size.
type sizedStore struct {
	Store
	rejections int
}

func (s *sizedStore) Create(ctx context.Context, name string, expectedBytes int64, fill func(io.Writer) error) error {
	if expectedBytes == 0 && fill(io.Discard) == nil {
		s.rejections++
		return ErrLargerThanExpected
	}
	return s.Store.Create(ctx, name, expectedBytes, fill)
}

// Only the first backup of a very large bucket starts over, because later ones know its size.
func TestBackup_LargerThanExpected(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, dir := startCluster(t, 0), t.TempDir()
		c.put(t, "default", "k", "v")
		store := &sizedStore{Store: localStore(dir)}
		for range 2 {
			must.Get(Backup(t.Context(), c, store, Options{Full: true}))(t)
		}
		if files := dataFiles(t, dir); store.rejections != 1 || len(files) != 2 {
			t.Errorf("got %d rejections and the files %q, want 1 and two", store.rejections, files)
		}
		wantRestored(t, c, dir, "default", map[string]string{"k": "v"})
	})
}

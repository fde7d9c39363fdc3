package backup

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"

	"github.com/hengedb/henge/cmd/henge/internal/records"
	"github.com/hengedb/henge/internal/feature/claimstate"
)

// digest is a truncated SHA-256 hash, which represents a key or record in memory.
type digest [16]byte

func digestOf(s string) digest {
	sum := sha256.Sum256([]byte(s))
	return digest(sum[:])
}

// chainReader merges a chain (a full backup and the incremental ones after it) into the newest record of each key. It
// implements records.Decoder.
//
// It reads the incremental backups twice, first to index the newest record of each key and then to return it. This
// takes about 50 bytes of memory per changed key, and none for the other keys of the full backup.
type chainReader struct {
	dir    *Directory
	chain  []File
	prefix string
	newest map[digest]recordPosition
	index  int       // index in chain of the file being read
	in     *dataFile // nil between files

	withDeletes bool

	skipped atomic.Int64 // records that were superseded, deleted or outside the prefix
}

// expectedKeys returns the number of records in the chain, less those skipped so far. It may be called concurrently with
// Next, and in the end equals the number of records that Next has returned.
func (r *chainReader) expectedKeys() int64 {
	total := -r.skipped.Load()
	for _, f := range r.chain {
		total += int64(f.Keys)
	}
	return total
}

type recordPosition struct {
	file, line int32
	at         int64 // timestamp of the put or delete
}

// readChain returns a reader for the keys with the given prefix in chain, a full backup and the incremental ones after
// it. The caller must have verified the files' checksums.
func (d *Directory) readChain(chain []File, prefix string) (*chainReader, error) {
	r := &chainReader{dir: d, chain: chain, prefix: prefix, newest: map[digest]recordPosition{}}
	for i := 1; i < len(chain); i++ {
		if err := r.indexFile(i); err != nil {
			return nil, fmt.Errorf("read %s: %w", chain[i].Name, err)
		}
	}
	return r, nil
}

func (r *chainReader) indexFile(i int) error {
	in, err := r.dir.openDataFile(r.chain[i])
	if err != nil {
		return err
	}
	defer in.Close() //nolint:errcheck // read-only

	return forEach(in, func(record records.Record) error {
		key := digestOf(record.Key)
		this := recordPosition{int32(i), in.line, record.At.UnixNano()}
		// Pick a key's newest record by timestamp, because the change feed may repeat an older change. On a tie the
		// record that was written later wins, because a TTL renewal has the same timestamp as the value that it renews.
		if previous, ok := r.newest[key]; !ok || previous.at <= this.at {
			r.newest[key] = this
		}
		return nil
	})
}

// Next returns the next key that has a value, or io.EOF.
func (r *chainReader) Next() (records.Record, error) {
	for r.index < len(r.chain) {
		record, err := r.nextInFile()
		switch {
		case errors.Is(err, io.EOF):
			if err := r.Close(); err != nil {
				return records.Record{}, err
			}
			r.index++
		case err != nil:
			return records.Record{}, fmt.Errorf("read %s: %w", r.chain[r.index].Name, err)
		case record.Key == claimstate.Key: // it describes the buckets that were backed up, not the restored ones
			r.skipped.Add(1)
		case (r.withDeletes || !record.Deleted) && strings.HasPrefix(record.Key, r.prefix) && r.isNewest(record.Key):
			return record, nil
		default:
			r.skipped.Add(1)
		}
	}

	return records.Record{}, io.EOF
}

// changesFrom returns a reader of the keys, including deleted ones, whose newest record is in chain[index:].
func (r *chainReader) changesFrom(index int) *chainReader {
	return &chainReader{dir: r.dir, chain: r.chain, prefix: r.prefix, newest: r.newest, index: index, withDeletes: true}
}

// forEach calls visit with the remaining records.
func (r *chainReader) forEach(visit func(records.Record) error) error {
	return errors.Join(forEach(r, visit), r.Close())
}

func forEach(in records.Decoder, visit func(records.Record) error) error {
	for {
		record, err := in.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = visit(record)
		}
		if err != nil {
			return err
		}
	}
}

func (r *chainReader) nextInFile() (_ records.Record, err error) {
	if r.in == nil {
		if r.in, err = r.dir.openDataFile(r.chain[r.index]); err != nil {
			return records.Record{}, err
		}
	}
	return r.in.Next()
}

func (r *chainReader) isNewest(key string) bool {
	newest, changed := r.newest[digestOf(key)]
	return !changed || int(newest.file) == r.index && newest.line == r.in.line
}

// Close closes the current file.
func (r *chainReader) Close() error {
	in := r.in
	r.in = nil
	if in == nil {
		return nil
	}
	return in.Close()
}

// dataFile decodes the records of one file.
type dataFile struct {
	io.Closer
	decoder records.Decoder
	line    int32 // number of the last record returned
}

func (d *Directory) openDataFile(f File) (*dataFile, error) {
	file, err := d.store.Open(d.ctx, f.Name)
	if err != nil {
		return nil, err
	}
	decoder, err := records.Open(file, records.Options{Format: records.Export}) // also decompresses
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return &dataFile{Closer: file, decoder: decoder}, nil
}

// Next returns the next record, or io.EOF.
func (f *dataFile) Next() (records.Record, error) {
	f.line++
	return f.decoder.Next()
}

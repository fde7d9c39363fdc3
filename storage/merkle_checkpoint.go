package storage

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"log/slog"
	"slices"

	"github.com/hengedb/henge/ring"
)

// checkpointFile holds the Merkle trees and the metadata cache from a clean shutdown, so that the next start has a warm
// cache. The leaf log has the trees too, but earlier releases read and write only this file. A stale tree would hide differences from anti-entropy, so the checkpoint is used only if it
// provably matches the objects:
//
//   - It is written after all calls have drained, so it reflects every applied write.
//   - The clean shutdown record follows those writes in the WAL. If the disk loses any of them, it loses that record
//     too, and the next start treats the shutdown as a crash.
//   - It is tied to the start count (how often the store has been opened) of the run that wrote it, and only the very
//     next run accepts it. Every run persists its start count before it writes objects, including releases that do not
//     know this file.
//   - A tree is restored by the first Install, before which nothing can be written, and only if the partition's replica
//     assignment, its GC epochs and the secret that keys object hashes are unchanged.
//   - Each block has a checksum, which also covers the start count.
//
// Silent corruption of objects is still detected by the periodic Trees.Build. The file is a sequence of blocks:
//
//	+---------+-------------+------+---------+
//	| size: 4 | checksum: 4 | kind | payload |
//	+---------+-------------+------+---------+
const checkpointFile = "TREES"

// The kinds of checkpoint block.
const (
	// blockKindTree was 'l' up to release 0.11.0, whose counts include hidden duplicates. Each side skips the other's trees,
	// and with them the usage, and so counts again.
	blockKindTree  = 'L' // one Merkle tree; see writeTreeBlocks
	blockKindMeta  = 'h' // metadata cache entries, as length-prefixed names and values
	blockKindUsage = 'u' // a tree ID, then the BucketID and BucketSize of each bucket in that tree's partition
	blockKindMixed = 'x' // a tree ID, then segment numbers; see segmentExpiry.hasMixed
	// blockKindDeferred has the leaf log entries of one tree's leaves that count deferred objects.
	blockKindDeferred = 'd'
)

// metaBlockBytes is the size at which a block of metadata cache entries is closed.
const metaBlockBytes = 64 << 10

// treeCheckpoint is a partition's Merkle tree as read from checkpointFile or from the leaf log.
type treeCheckpoint struct {
	secret [sha256.Size]byte // hash of the cluster secret that keys the tree's object hashes
	leaves [ring.SegmentsPerPartition]merkleLeaf

	// Only from checkpointFile.
	id      uint64 // the tree ID, which prefixes the keys of its metadata cache entries
	changed uint64 // cluster state version at which the partition's replicas last changed

	seq uint64 // only from the leaf log: the checkpoint reflects all earlier records
}

// encodedLeafSize covers a Merkle leaf's index, hash and three object counts.
const encodedLeafSize = 2 + 8 + 3*4

// appendLeaves appends a count followed by the non-empty leaves. Omitting empty ones keeps the checkpoint of a small
// store small.
func (t *merkleTree) appendLeaves(dst []byte) []byte {
	dst = append(dst, 0, 0)
	begin := len(dst)
	for i := range ring.Segment(ring.SegmentsPerPartition) {
		l := t.leafAt(i)
		if l == (merkleLeaf{}) {
			continue
		}
		dst = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint16(dst, uint16(i)), l.hash)
		for _, n := range []int32{l.objects, l.expiring, l.prunable} {
			dst = binary.BigEndian.AppendUint32(dst, uint32(n))
		}
	}
	binary.BigEndian.PutUint16(dst[begin-2:], uint16((len(dst)-begin)/encodedLeafSize))
	return dst
}

// restore initializes a new tree from its checkpoint, unless the secret that keys object hashes has changed since. A
// tree from checkpointFile also requires the same replica assignment.
func (t *merkleTree) restore(saved *treeCheckpoint, entry ring.Entry) {
	if saved == nil || saved.id != 0 && saved.changed != entry.Changed || saved.secret != sha256.Sum256(t.secret) {
		return
	}
	if saved.id != 0 {
		t.id.Store(saved.id)
	}
	for i := range ring.Segment(ring.SegmentsPerPartition) {
		t.applyDelta(i, saved.leaves[i])
	}
	t.built.Store(true)
}

// writeCheckpoint saves the Merkle trees and the metadata cache at shutdown, unless that would take free space below
// the low watermark. No call may be in flight. The file is optional: after an error it is removed.
func (s *Store) writeCheckpoint() {
	l := s.Partitions.layout.Load()
	if l == nil || s.Partitions.forced.Load() != nil {
		return // after a forced recovery from the loss of a majority, object hashes can differ at the next start
	}
	if len(s.Repair.Corruptions()) > 0 {
		return // without a checkpoint, the next start scans all objects and finds the corruption again
	}

	size := len(l.states)*ring.SegmentsPerPartition*encodedLeafSize + s.metaCache.cache.UsedBytes()
	if space := s.Space.State(); space.Known && space.Free < space.Low+uint64(size) {
		return
	}

	f, err := s.engine.fs.Create(s.checkpointPath(), "henge-trees")
	if err == nil {
		w := &checkpointWriter{file: bufio.NewWriterSize(f, 1<<20), start: s.engine.startCount}
		s.writeMetaBlocks(w, s.writeTreeBlocks(w, l))
		s.Usage.writeBlocks(w)
		err = errors.Join(w.file.Flush(), f.Close())
		if err != nil {
			err = errors.Join(err, s.engine.fs.Remove(s.checkpointPath()))
		}
	}
	if err != nil {
		s.engine.opts.Logger.Info("cannot write Merkle tree checkpoint; the next start will have a cold metadata cache", slog.String("error", err.Error()))
	}
}

func (s *Store) checkpointPath() string {
	return s.engine.directory.FS.PathJoin(s.engine.directory.Path, checkpointFile)
}

// writeTreeBlocks writes the trees that are built, and returns their IDs.
func (s *Store) writeTreeBlocks(w *checkpointWriter, l *partitionTable) map[uint64]bool {
	treeIDs := map[uint64]bool{}
	for i := range l.states {
		p := ring.Partition(i)
		t := s.Partitions.treeOf(p)
		if t == nil || !t.built.Load() {
			continue
		}
		treeIDs[t.id.Load()] = true
		secret := sha256.Sum256(t.secret)
		raw := binary.BigEndian.AppendUint32([]byte{blockKindTree}, uint32(p))
		raw = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(raw, t.id.Load()), l.states[i].Load().Entry.Changed)
		w.writeBlock(append(t.appendLeaves(append(raw, secret[:]...)), s.Meta.byName[epochRecordName(p)]...))
		t.writeDeferredBlock(w, p)
	}
	return treeIDs
}

func (t *merkleTree) writeDeferredBlock(w *checkpointWriter, p ring.Partition) {
	raw := []byte{blockKindDeferred}
	for i := range ring.Segment(ring.SegmentsPerPartition) {
		if leaf := t.leafAt(i); leaf.deferred > 0 {
			raw = (&leafEntry{leafValue, p, i, leaf}).appendTo(raw)
		}
	}
	if len(raw) > 1 {
		w.writeBlock(raw)
	}
}

func (s *Store) readDeferredBlock(raw []byte) error {
	return decodeLeafEntries(raw, func(e leafEntry) {
		if t := s.Partitions.checkpoints[e.partition]; t != nil {
			t.leaves[e.segment].deferred = e.leaf.deferred
		}
	})
}

// writeMetaBlocks writes the metadata cache entries that belong to the given trees.
func (s *Store) writeMetaBlocks(w *checkpointWriter, treeIDs map[uint64]bool) {
	raw := []byte{blockKindMeta}
	s.metaCache.cache.ForEach(func(name, value []byte) {
		if tree, _ := binary.Uvarint(name); !treeIDs[tree] {
			return
		}
		for _, part := range [][]byte{name, value} {
			raw = append(binary.BigEndian.AppendUint16(raw, uint16(len(part))), part...)
		}
		if len(raw) > metaBlockBytes {
			w.writeBlock(raw)
			raw = raw[:1]
		}
	})
	w.writeBlock(raw)
}

// loadCheckpoint loads the Merkle trees that were saved at the last clean shutdown, and always deletes the checkpoint
// file. last is how often the store had been opened before this start; a checkpoint that was written at another count
// is stale and is rejected.
func (s *Store) loadCheckpoint(last uint64) {
	s.Partitions.checkpoints = map[ring.Partition]*treeCheckpoint{}
	path := s.checkpointPath()
	f, err := s.engine.directory.FS.Open(path)
	if err == nil {
		if !s.unclean {
			err = s.readCheckpoint(&checkpointReader{file: bufio.NewReaderSize(f, 1<<20), start: last})
		}
		err = errors.Join(err, f.Close(), s.engine.fs.Remove(path))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.engine.opts.Logger.Info("cannot load the whole Merkle tree checkpoint; recovering the remaining trees", slog.String("error", err.Error()))
	}
}

func (s *Store) readCheckpoint(r *checkpointReader) error {
	treeIDs := map[uint64]bool{}
	for {
		raw, err := r.readBlock()
		if err != nil {
			if errors.Is(err, io.EOF) {
				err = nil
			}
			return err
		}

		// The trees come first, and the other blocks apply only to those that were accepted. Unknown kinds are skipped.
		switch raw[0] {
		case blockKindTree:
			if tree := s.readTreeBlock(raw[1:]); tree != nil {
				treeIDs[tree.id] = true
				s.Partitions.lastTreeID.Store(max(tree.id, s.Partitions.lastTreeID.Load())) // new trees must not reuse this ID and inherit its cache entries
			}
		case blockKindMeta:
			s.readMetaBlock(raw[1:], treeIDs)
		case blockKindUsage:
			s.Usage.readBlock(raw[1:], treeIDs)
		case blockKindMixed:
			s.Usage.readMixedBlock(raw[1:])
		case blockKindDeferred:
			if err := s.readDeferredBlock(raw[1:]); err != nil {
				return err
			}
		}
	}
}

// readTreeBlock decodes a Merkle tree that was saved at shutdown, and keeps it for use once the cluster state is
// installed. It discards the tree if the partition's tombstone GC state has changed since. It also discards it if the
// partition is quarantined, because quarantine moves objects out of the partition and the tree may still include them.
func (s *Store) readTreeBlock(raw []byte) *treeCheckpoint {
	const header = 4 + 8 + 8 + sha256.Size + 2
	if len(raw) < header {
		return nil
	}
	all := header + int(binary.BigEndian.Uint16(raw[header-2:]))*encodedLeafSize
	if len(raw) < all {
		return nil
	}

	// The block ends with the partition's epoch record as it was at shutdown.
	p := ring.Partition(binary.BigEndian.Uint32(raw))
	epochs := s.Meta.byName[epochRecordName(p)]
	if string(raw[all:]) != string(epochs) {
		return nil
	}
	if e, err := decodeEpochs(epochs); err == nil && e.Fenced {
		return nil
	}

	t := &treeCheckpoint{id: binary.BigEndian.Uint64(raw[4:]), changed: binary.BigEndian.Uint64(raw[12:]), secret: [sha256.Size]byte(raw[20:])}
	for leaf := range slices.Chunk(raw[header:all], encodedLeafSize) {
		count := func(n int) int32 { return int32(binary.BigEndian.Uint32(leaf[10+4*n:])) }
		t.leaves[binary.BigEndian.Uint16(leaf)%ring.SegmentsPerPartition] = merkleLeaf{binary.BigEndian.Uint64(leaf[2:]), count(0), count(1), count(2), 0}
	}
	s.Partitions.checkpoints[p] = t
	return t
}

// readMetaBlock loads the metadata cache entries that belong to the given trees.
func (s *Store) readMetaBlock(raw []byte, treeIDs map[uint64]bool) {
	next := func() (part []byte) {
		if len(raw) >= 2 {
			n := min(len(raw), 2+int(binary.BigEndian.Uint16(raw)))
			part, raw = raw[2:n], raw[n:]
		}
		return part
	}
	for len(raw) >= 2 {
		name, value := next(), next()
		if tree, _ := binary.Uvarint(name); treeIDs[tree] {
			s.metaCache.cache.Set(name, value)
		}
	}
}

// checkpointWriter writes checksummed blocks. Write errors are sticky in bufio.Writer, and are reported by Flush.
type checkpointWriter struct {
	file  *bufio.Writer
	start uint64
}

func (w *checkpointWriter) writeBlock(raw []byte) {
	header := binary.BigEndian.AppendUint32(nil, uint32(len(raw)))
	_, _ = w.file.Write(binary.BigEndian.AppendUint32(header, checkpointChecksum(w.start, raw)))
	_, _ = w.file.Write(raw)
}

// checkpointReader reads the blocks of a Merkle tree checkpoint. Its start field is how often the store had been opened
// when the expected checkpoint was written; blocks from any other time fail their checksum.
type checkpointReader struct {
	file  *bufio.Reader
	start uint64
}

// maxCheckpointBlock bounds the size of a block read from the checkpoint file. It exceeds the largest valid block,
// whether of Merkle leaves or of metadata cache entries.
const maxCheckpointBlock = 1 << 20

func (r *checkpointReader) readBlock() ([]byte, error) {
	var header [8]byte
	if _, err := io.ReadFull(r.file, header[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(header[:])
	if size == 0 || size > maxCheckpointBlock {
		return nil, fmt.Errorf("%w: invalid checkpoint block size %d", ErrCorrupt, size)
	}
	raw := make([]byte, size)
	if _, err := io.ReadFull(r.file, raw); err != nil {
		return nil, err
	}
	if checkpointChecksum(r.start, raw) != binary.BigEndian.Uint32(header[4:]) {
		return nil, fmt.Errorf("%w: checkpoint checksum mismatch; the file is corrupt or from an earlier run", ErrCorrupt)
	}
	return raw, nil
}

// checkpointChecksum returns the CRC-32C of a checkpoint block, seeded with how often the store had been opened when
// the block was written. A block left over from an earlier shutdown therefore fails verification.
func checkpointChecksum(start uint64, raw []byte) uint32 {
	table := crc32.MakeTable(crc32.Castagnoli)
	return crc32.Update(crc32.Checksum(binary.BigEndian.AppendUint64(nil, start), table), table, raw)
}

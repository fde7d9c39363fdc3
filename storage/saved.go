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

// A clean stop saves the hash trees, and the heads in memory, to a file. The next start reads both, and
// so need not read all objects. If a saved tree did not match the objects, it would hide how replicas
// differ. It matches them for these reasons:
//
//   - It is saved when the store has no users left, and so counts all changes that were applied.
//   - Behind these changes, the log already says that this start has stopped. If the disk loses some of
//     them, it has lost that record too. Then the next start takes the stop for a crash.
//   - The file names the start that wrote it. Only the next start reads it. Each start counts itself on the
//     disk before it writes objects, and so does a release that does not know the file.
//   - A partition gets the tree from the first document after the start. Until then nothing is written. The
//     partition's entry, its epochs and the secret of its digests have to be as they were.
//   - Each block has a sum, which also names the start.
//
// If a disk changes objects silently, a later build finds that, as always.
//
//	file   +--------+--------+------+-------+
//	block  | size:4 | sum: 4 | kind | bytes |  one after the other
//	       +--------+--------+------+-------+
const savedFile = "TREES"

// The kinds of blocks.
const (
	savedTrees = 'l' // one tree: see saveLeaves
	savedHeads = 'h' // entries of the heads' cache, each with its name and value behind their lengths
)

// savedBlock is the size from which on a block of heads ends.
const savedBlock = 64 << 10

// savedTree is a partition's hash tree as it was saved.
type savedTree struct {
	number  uint64            // of the tree: the names of its heads begin with it
	changed uint64            // of the partition's entry
	secret  [sha256.Size]byte // a hash of it
	leaves  []byte
}

// savedLeaf is the size of a leaf: its segment, its hash, and three counts.
const savedLeaf = 2 + 8 + 3*4

// appendLeaves appends the number of leaves that are not empty, and these leaves. So a small store has a small file.
func (t *tree) appendLeaves(dst []byte) []byte {
	dst = append(dst, 0, 0)
	begin := len(dst)
	for i := range ring.Segment(ring.SegmentsPerPartition) {
		l := t.leaf(i)
		if l == (leaf{}) {
			continue
		}
		dst = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint16(dst, uint16(i)), l.hash)
		for _, n := range []int32{l.objects, l.mortal, l.wide} {
			dst = binary.BigEndian.AppendUint32(dst, uint32(n)) //nolint:gosec // the inverse casts back
		}
	}
	binary.BigEndian.PutUint16(dst[begin-2:], uint16((len(dst)-begin)/savedLeaf)) //nolint:gosec // at most 1,024
	return dst
}

// restore makes a new tree what it was when the store stopped, if the partition is what it was.
func (t *tree) restore(saved *savedTree, entry ring.Entry) {
	if saved == nil || saved.changed != entry.Changed || saved.secret != sha256.Sum256(t.secret) {
		return
	}
	t.number.Store(saved.number)
	for raw := range slices.Chunk(saved.leaves, savedLeaf) {
		segment := ring.Segment(binary.BigEndian.Uint16(raw) % ring.SegmentsPerPartition)
		count := func(n int) int32 { return int32(binary.BigEndian.Uint32(raw[10+4*n:])) } //nolint:gosec // as it was
		t.add(segment, leaf{binary.BigEndian.Uint64(raw[2:]), count(0), count(1), count(2)})
	}
	t.built.Store(true)
}

// saveTrees writes the file, if the disk has room for it above the low mark. The store has no users any more,
// and its stop is a clean one without the file too. After an error there is no file, and the next start reads
// all objects.
func (s *Store) saveTrees() {
	l := s.Partitions.layout.Load()
	if l == nil || s.Partitions.forced.Load() != nil {
		return // after a forced layout, objects may come to mean something else: see revived
	}
	if len(s.Repair.Damages()) > 0 {
		return // the builds of the next start find the damage again
	}
	size := len(l.states)*ring.SegmentsPerPartition*savedLeaf + s.heads.cache.size()
	if space := s.Space.State(); space.Known && space.Free < space.Low+uint64(size) { //nolint:gosec // not negative
		return
	}
	f, err := s.engine.shield.Create(s.savedPath(), "henge-trees")
	if err == nil {
		w := &savedWriter{file: bufio.NewWriterSize(f, 1<<20), start: s.engine.starts}
		s.saveHeads(w, s.saveLeaves(w, l))
		if err = errors.Join(w.file.Flush(), f.Close()); err != nil {
			err = errors.Join(err, s.engine.shield.Remove(s.savedPath()))
		}
	}
	if err != nil {
		s.engine.options.Logger.Info("hash trees were not saved; the next start builds them", slog.String("error", err.Error()))
	}
}

func (s *Store) savedPath() string {
	return s.engine.directory.FS.PathJoin(s.engine.directory.Path, savedFile)
}

// saveLeaves writes the trees that are known, and returns their numbers.
func (s *Store) saveLeaves(w *savedWriter, l *layout) map[uint64]bool {
	numbers := map[uint64]bool{}
	for i := range l.states {
		p := ring.Partition(i) //nolint:gosec // there are few
		t := s.Partitions.treeOf(p)
		if t == nil || !t.built.Load() {
			continue
		}
		numbers[t.number.Load()] = true
		secret := sha256.Sum256(t.secret)
		raw := binary.BigEndian.AppendUint32([]byte{savedTrees}, uint32(p))
		raw = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(raw, t.number.Load()), l.states[i].Load().Entry.Changed)
		w.block(append(t.appendLeaves(append(raw, secret[:]...)), s.Meta.byName[epochName(p)]...))
	}
	return numbers
}

// saveHeads writes the heads that belong to trees of these numbers.
func (s *Store) saveHeads(w *savedWriter, numbers map[uint64]bool) {
	raw := []byte{savedHeads}
	s.heads.cache.each(func(name, value []byte) {
		if tree, _ := binary.Uvarint(name); !numbers[tree] {
			return
		}
		for _, part := range [][]byte{name, value} {
			raw = append(binary.BigEndian.AppendUint16(raw, uint16(len(part))), part...) //nolint:gosec // less than a page of the cache
		}
		if len(raw) > savedBlock {
			w.block(raw)
			raw = raw[:1]
		}
	})
	w.block(raw)
}

// loadTrees reads the file if the last start has written it, and removes it.
func (s *Store) loadTrees(last uint64) {
	path := s.savedPath()
	f, err := s.engine.directory.FS.Open(path)
	if err == nil {
		if !s.unclean {
			err = s.readSaved(&savedReader{file: bufio.NewReaderSize(f, 1<<20), start: last})
		}
		err = errors.Join(err, f.Close(), s.engine.shield.Remove(path))
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.engine.options.Logger.Info("not all hash trees were saved; the others are built", slog.String("error", err.Error()))
	}
}

func (s *Store) readSaved(r *savedReader) error {
	s.Partitions.saved = map[ring.Partition]*savedTree{}
	numbers := map[uint64]bool{}
	for {
		raw, err := r.block()
		if err != nil {
			if errors.Is(err, io.EOF) {
				err = nil
			}
			return err
		}
		switch raw[0] {
		case savedTrees:
			if tree := s.readTree(raw[1:]); tree != nil {
				numbers[tree.number] = true
				s.Partitions.treesMade.Store(max(tree.number, s.Partitions.treesMade.Load())) // no new tree has its heads
			}
		case savedHeads:
			s.readHeads(raw[1:], numbers)
		}
	}
}

// readTree takes a tree whose partition has the epochs that it had. If they say that it is fenced, the store
// stopped before it went by them, and the tree counts objects that may be set aside.
func (s *Store) readTree(raw []byte) *savedTree {
	const head = 4 + 8 + 8 + sha256.Size + 2
	if len(raw) < head {
		return nil
	}
	all := head + int(binary.BigEndian.Uint16(raw[head-2:]))*savedLeaf
	if len(raw) < all {
		return nil
	}
	p := ring.Partition(binary.BigEndian.Uint32(raw))
	epochs := s.Meta.byName[epochName(p)]
	if string(raw[all:]) != string(epochs) {
		return nil
	}
	if e, err := decodeEpochs(epochs); err == nil && e.Fenced {
		return nil
	}
	t := &savedTree{
		number: binary.BigEndian.Uint64(raw[4:]), changed: binary.BigEndian.Uint64(raw[12:]),
		secret: [sha256.Size]byte(raw[20:]), leaves: raw[head:all],
	}
	s.Partitions.saved[p] = t
	return t
}

// readHeads takes heads that belong to trees of these numbers.
func (s *Store) readHeads(raw []byte, numbers map[uint64]bool) {
	next := func() (part []byte) {
		if len(raw) >= 2 {
			n := min(len(raw), 2+int(binary.BigEndian.Uint16(raw)))
			part, raw = raw[2:n], raw[n:]
		}
		return part
	}
	for len(raw) >= 2 {
		name, value := next(), next()
		if tree, _ := binary.Uvarint(name); numbers[tree] {
			s.heads.cache.set(name, value)
		}
	}
}

// savedWriter writes blocks. Its file keeps the first error.
type savedWriter struct {
	file  *bufio.Writer
	start uint64
}

func (w *savedWriter) block(raw []byte) {
	head := binary.BigEndian.AppendUint32(nil, uint32(len(raw))) //nolint:gosec // a tree at most
	_, _ = w.file.Write(binary.BigEndian.AppendUint32(head, savedSum(w.start, raw)))
	_, _ = w.file.Write(raw)
}

// savedReader reads the blocks that a start has written.
type savedReader struct {
	file  *bufio.Reader
	start uint64
}

// largestSaved is more than a tree has, or the largest head behind savedBlock.
const largestSaved = 1 << 20

func (r *savedReader) block() ([]byte, error) {
	var head [8]byte
	if _, err := io.ReadFull(r.file, head[:]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head[:])
	if size == 0 || size > largestSaved {
		return nil, fmt.Errorf("%w: a block of %d bytes", ErrCorrupt, size)
	}
	raw := make([]byte, size)
	if _, err := io.ReadFull(r.file, raw); err != nil {
		return nil, err
	}
	if savedSum(r.start, raw) != binary.BigEndian.Uint32(head[4:]) {
		return nil, fmt.Errorf("%w: a block is not as it was written, or of another start", ErrCorrupt)
	}
	return raw, nil
}

// savedSum is the sum of a block of a start.
func savedSum(start uint64, raw []byte) uint32 {
	table := crc32.MakeTable(crc32.Castagnoli)
	return crc32.Update(crc32.Checksum(binary.BigEndian.AppendUint64(nil, start), table), table, raw)
}

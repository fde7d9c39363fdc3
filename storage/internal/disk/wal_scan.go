package disk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
)

// A WAL file is a sequence of blocks. A record, which is one batch, is split into chunks that do not cross blocks, and
// the end of a block is padded with zeros if no header fits. See Pebble's package record.
//
//	chunk: checksum (4) | payload length (2) | type (1) | log number (4) | [synced offset (8)] | payload
const (
	walBlockSize = 32 << 10

	chunkLengthAt    = 4
	chunkTypeAt      = 6
	chunkLogNumberAt = 7
	shortHeaderSize  = 11
	longHeaderSize   = 19 // with the synced offset

	// Each header has four consecutive types: a full record, and the first, a middle and the last chunk of one.
	shortFullChunk, shortLastChunk = 5, 8
	longFullChunk, longLastChunk   = 9, 12
)

// syncMarker is the batch that the store commits for each fsync, without its sequence number: a count of zero, and a
// LogData entry of one zero byte.
const (
	syncMarker         = "\x00\x00\x00\x00\x03\x01\x00"
	sequenceNumberSize = 8
)

// walScan distinguishes damage to a WAL file from a torn tail.
//
// The sectors of an unsynced write can reach the disk in any order, so valid chunks after an invalid one prove nothing
// by themselves. Pebble reports damage if one of them has a synced offset beyond the invalid chunk. However, its offset
// omits the writes that fill a block, and so falls ever further behind. We therefore also count sync markers. The store
// commits one only after the fsync of the previous one has returned, so whatever precedes two markers was durable.
type walScan struct {
	logNumber uint32

	intactBytes int64 // the end of the last whole record before the first invalid chunk
	inRecord    bool  // the last chunk before that one does not end its record
	hasTrailer  bool  // Pebble closed the file, and all chunks are valid
	hasInvalid  bool
	invalidAt   int64

	// These describe the valid chunks after the first invalid one.
	laterMarkers int
	syncedOffset int64
}

// scanWAL reads the WAL file with the given number.
func scanWAL(f io.ReaderAt, logNumber uint32) (*walScan, error) {
	s := &walScan{logNumber: logNumber}
	block := make([]byte, walBlockSize)
	for offset := int64(0); !s.hasTrailer; offset += walBlockSize {
		n, err := f.ReadAt(block, offset)
		if err != nil && !errors.Is(err, io.EOF) {
			return nil, err
		}

		s.searchChunks(s.followChunks(block[:n], offset))
		if n < walBlockSize {
			break
		}
	}
	return s, nil
}

// endsCleanly reports whether Pebble can replay all of the file.
func (s *walScan) endsCleanly() bool { return !s.hasInvalid && !s.inRecord }

// wasInvalidChunkSynced reports whether an fsync is known to have covered the first invalid chunk.
func (s *walScan) wasInvalidChunkSynced() bool {
	return s.laterMarkers >= 2 || s.syncedOffset > s.invalidAt
}

// followChunks reads the chunks of the block at offset as a replay does, and returns the part that a replay cannot reach.
func (s *walScan) followChunks(block []byte, offset int64) (rest []byte) {
	for !s.hasInvalid {
		c, ok := s.parseChunk(block)
		switch {
		case ok:
			block = block[c.size:]
			offset += int64(c.size)
			s.inRecord = !c.endsRecord
			if c.endsRecord {
				s.intactBytes = offset
			}
		case len(block) < longHeaderSize && bytes.HasPrefix(zeros, block): // padding
			return nil
		case bytes.HasPrefix(block, s.trailer()):
			s.hasTrailer = true
			return nil
		default:
			s.hasInvalid = true
			s.invalidAt = offset
		}
	}
	return block
}

// trailer returns what Pebble appends when it closes the file: an empty chunk with the next log number.
func (s *walScan) trailer() []byte {
	return binary.LittleEndian.AppendUint32([]byte{chunkTypeAt: shortFullChunk}, s.logNumber+1)
}

// searchChunks finds chunks by their log number, because the length of an invalid one cannot be trusted. The number also
// excludes the old content of a recycled file.
func (s *walScan) searchChunks(b []byte) {
	logNumber := binary.LittleEndian.AppendUint32(nil, s.logNumber)
	for len(b) >= shortHeaderSize {
		start := bytes.Index(b[chunkLogNumberAt:], logNumber)
		if start < 0 {
			return
		}

		c, ok := s.parseChunk(b[start:])
		if !ok {
			b = b[start+1:]
			continue
		}

		b = b[start+c.size:]
		s.syncedOffset = max(s.syncedOffset, c.syncedOffset)
		if c.isSyncMarker {
			s.laterMarkers++
		}
	}
}

type walChunk struct {
	size         int // with the header
	syncedOffset int64
	endsRecord   bool
	isSyncMarker bool
}

// parseChunk reports whether b starts with a valid chunk of this WAL.
func (s *walScan) parseChunk(b []byte) (c walChunk, ok bool) {
	if len(b) < shortHeaderSize || binary.LittleEndian.Uint32(b[chunkLogNumberAt:]) != s.logNumber {
		return walChunk{}, false
	}
	kind := b[chunkTypeAt]
	if kind < shortFullChunk || kind > longLastChunk {
		return walChunk{}, false
	}

	headerSize := shortHeaderSize
	if kind >= longFullChunk {
		headerSize = longHeaderSize
	}
	c.size = headerSize + int(binary.LittleEndian.Uint16(b[chunkLengthAt:]))
	if c.size > len(b) || checksum(b[chunkTypeAt:c.size]) != binary.LittleEndian.Uint32(b) {
		return walChunk{}, false
	}

	if headerSize == longHeaderSize {
		c.syncedOffset = int64(binary.LittleEndian.Uint64(b[shortHeaderSize:]))
	}
	payload := b[headerSize:c.size]
	isFull := kind == shortFullChunk || kind == longFullChunk
	c.endsRecord = isFull || kind == shortLastChunk || kind == longLastChunk
	c.isSyncMarker = isFull && len(payload) > sequenceNumberSize && string(payload[sequenceNumberSize:]) == syncMarker
	return c, true
}

package disk

import (
	"bytes"
	"io"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/record"

	"github.com/hengedb/henge/internal/testutil/must"
)

const testLogNumber = 7

// encodeWAL returns a WAL with records of the given sizes, each followed by a sync marker, and where each marker ends.
func encodeWAL(t testing.TB, sizes ...int) (file []byte, ends []int64) {
	t.Helper()
	var marker pebble.Batch
	must.Do(t, marker.LogData([]byte{0}, nil))

	var buffer bytes.Buffer
	w := record.NewLogWriter(&buffer, testLogNumber, record.LogWriterConfig{WriteWALSyncOffsets: func() bool { return true }})
	for _, size := range sizes {
		must.Get(w.WriteRecord(bytes.Repeat([]byte{'.'}, size)))(t)
		ends = append(ends, must.Get(w.WriteRecord(marker.Repr()))(t))
	}
	must.Do(t, w.Close())
	return buffer.Bytes(), ends
}

// Every flipped bit before the last two fsyncs is damage, also in a header. None in the last fsync is.
func TestScanWAL_EveryBit(t *testing.T) {
	file, ends := encodeWAL(t, 20, 20, 20)
	for bit := range 8 * int64(len(file)) {
		at := bit / 8
		damaged := bytes.Clone(file)
		damaged[at] ^= 1 << (bit % 8)

		s := must.Get(scanWAL(bytes.NewReader(damaged), testLogNumber))(t)
		isMissed := at < ends[0] && !s.wasInvalidChunkSynced()
		isFalseAlarm := at >= ends[1] && s.wasInvalidChunkSynced()
		if s.endsCleanly() || s.intactBytes > at || isMissed || isFalseAlarm {
			t.Fatalf("bit %d of byte %d: %+v", bit%8, at, s)
		}
	}
}

// An intact file ends cleanly, wherever in a block its records end.
func TestScanWAL_Padding(t *testing.T) {
	for size := walBlockSize - 100; size < walBlockSize; size++ {
		file, _ := encodeWAL(t, size)
		if s := must.Get(scanWAL(bytes.NewReader(file), testLogNumber))(t); !s.endsCleanly() || !s.hasTrailer {
			t.Errorf("a record of %d bytes: %+v", size, s)
		}
	}
}

// Pebble reads the intact part of any file without an error.
func FuzzScanWAL(f *testing.F) {
	file, _ := encodeWAL(f, 20, walBlockSize, 20)
	f.Add(file)
	f.Add(file[:100])
	f.Add(file[:walBlockSize])
	f.Fuzz(func(t *testing.T, file []byte) {
		s := must.Get(scanWAL(bytes.NewReader(file), testLogNumber))(t)
		r := record.NewReader(bytes.NewReader(file[:s.intactBytes]), testLogNumber)
		for r.Offset() < s.intactBytes {
			must.Get(io.Copy(io.Discard, must.Get(r.Next())(t)))(t)
		}
	})
}

package backup

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

func randomBytes(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // never fails
	return data
}

// randomText returns n bytes of base64, which has no repetitions, and an entropy of three quarters of its length.
func randomText(n int) []byte { return base64.StdEncoding.AppendEncode(nil, randomBytes(n))[:n] }

// orderLines returns n bytes of similar JSON records.
func orderLines(n int) (lines []byte) {
	random := rand.New(rand.NewPCG(1, 1))
	for i := 0; len(lines) < n; i++ {
		lines = fmt.Appendf(lines, `{"key":"order/%d","json":{"customer":%d,"status":"paid","cents":%d}}`+"\n", i, random.IntN(5000), random.IntN(100_000))
	}
	return lines[:n]
}

// compressInWrites returns the file of a gzipWriter that has received input in writes of the given size.
func compressInWrites(t *testing.T, input []byte, writeSize, maxInFlight int) []byte {
	t.Helper()
	var file bytes.Buffer
	w := newGzipWriter(&file)
	w.maxInFlight = maxInFlight
	for part := range slices.Chunk(input, writeSize) {
		must.Get(w.Write(part))(t)
		if len(w.inFlight) > maxInFlight {
			t.Fatalf("%d chunks are in flight, want at most %d", len(w.inFlight), maxInFlight)
		}
	}
	must.Do(t, w.Close())
	return file.Bytes()
}

// The file is a single gzip member, whose bytes depend on neither the writes nor the number of goroutines.
func TestGzipWriter_RoundTripsDeterministically(t *testing.T) {
	// The repetition of the random text refers to a block that was replaced.
	text := randomText(2 * deflateBlockBytes)
	mixed := slices.Concat(text, text[len(text)-1000:], orderLines(100_000), randomBytes(150_000))
	mixed = bytes.Repeat(mixed, 9)

	for _, size := range []int{0, 1, deflateBlockBytes + 1, gzipChunkBytes, 3*gzipChunkBytes + 1} {
		input := mixed[:size]
		file := compressInWrites(t, input, 1000, 1)
		if !bytes.Equal(file, compressInWrites(t, input, len(mixed), maxCompressors)) {
			t.Errorf("%d bytes: the file depends on the writes or on the goroutines", size)
		}

		rest := bytes.NewReader(file)
		member := must.Get(gzip.NewReader(rest))(t)
		member.Multistream(false)
		if got, err := io.ReadAll(member); err != nil || !bytes.Equal(got, input) || rest.Len() > 0 {
			t.Errorf("%d bytes: read %d, %v, and %d bytes follow the member", size, len(got), err, rest.Len())
		}
	}
}

// A file is at most a tenth larger than with the best compression, even if it has blocks without any repetition.
func TestGzipWriter_Size(t *testing.T) {
	const size = 4 * deflateBlockBytes
	for name, input := range map[string][]byte{
		"base64":          randomText(size),
		"JSON":            orderLines(size),
		"JSON and base64": slices.Concat(orderLines(size), randomText(size)),
	} {
		var best bytes.Buffer
		w := must.Get(gzip.NewWriterLevel(&best, gzip.BestCompression))(t)
		must.Get(w.Write(input))(t)
		must.Do(t, w.Close())

		if got := len(compressInWrites(t, input, size, 1)); got > best.Len()*11/10 {
			t.Errorf("%s: %d bytes, want at most a tenth more than %d", name, got, best.Len())
		}
	}
}

// failOnceWriter fails its first write, and counts all of them.
type failOnceWriter struct{ writes int }

func (w *failOnceWriter) Write(p []byte) (int, error) {
	w.writes++
	if w.writes == 1 {
		return 0, io.ErrClosedPipe
	}
	return len(p), nil
}

// A chunk that was not written fails the file, which would otherwise have a gap.
func TestGzipWriter_KeepsFirstError(t *testing.T) {
	for _, chunks := range []int{1, 3} {
		var out failOnceWriter
		w := newGzipWriter(&out)
		w.maxInFlight = 1
		if _, err := w.Write(make([]byte, chunks*gzipChunkBytes)); errors.Is(err, io.ErrClosedPipe) != (chunks > 1) {
			t.Errorf("%d chunks: Write returned %v", chunks, err)
		}
		if err := w.Close(); !errors.Is(err, io.ErrClosedPipe) || out.writes != 1 {
			t.Errorf("%d chunks: Close returned %v after %d writes, want the error of the only one", chunks, err, out.writes)
		}
	}
}

package backup

import (
	"bytes"
	"compress/flate"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"runtime"
	"slices"
	"sync"
)

const (
	// gzipChunkBytes is the input that one goroutine compresses. No match crosses the start of a chunk, which costs less
	// than 1% at this size.
	gzipChunkBytes = 16 * deflateBlockBytes
	// deflateBlockBytes is the input for which compress/flate chooses one encoding.
	deflateBlockBytes = 1<<16 - 1
	// maxCompressors bounds the chunks that are compressed while the next is filled. Each takes about 4 MiB, and together
	// they are faster than the goroutine that reads and encodes the records.
	maxCompressors = 4

	// gzipHeader has neither a name nor a time (RFC 1952).
	gzipHeader = "\x1f\x8b\x08\x00\x00\x00\x00\x00\x00\xff"
	// finalDeflateBlock is an empty block that ends the stream (RFC 1951).
	finalDeflateBlock = "\x03\x00"
)

// gzipWriter is like gzip.Writer, except that it compresses on several goroutines, as pigz does. Each chunk becomes whole
// deflate blocks that end at a byte boundary, so that their concatenation is one ordinary gzip member.
//
// The output depends only on the input, and not on the number of processors or the sizes of the writes, because a backup
// recognizes an unchanged bucket by the hash of its file.
type gzipWriter struct {
	out         io.Writer // written only by Write and Close
	maxInFlight int

	filling  *gzipChunk
	inFlight []*gzipChunk // in the order of the input
	checksum uint32
	size     uint32 // of the input, modulo 2^32
	err      error  // the first failure, after which nothing is written
}

func newGzipWriter(out io.Writer) *gzipWriter {
	first := &gzipChunk{}
	first.output.WriteString(gzipHeader)
	return &gzipWriter{out: out, maxInFlight: min(runtime.GOMAXPROCS(0), maxCompressors), filling: first}
}

// Write implements io.Writer. It may return the error of an earlier write.
func (w *gzipWriter) Write(p []byte) (int, error) {
	rest := p
	for len(rest) > 0 && w.err == nil {
		n := min(len(rest), gzipChunkBytes-len(w.filling.input))
		w.filling.input = append(w.filling.input, rest[:n]...)
		rest = rest[n:]
		if len(w.filling.input) < gzipChunkBytes {
			break
		}

		w.startChunk()
		if len(w.inFlight) > w.maxInFlight {
			w.filling = w.writeOldest()
		} else {
			w.filling = &gzipChunk{}
		}
	}
	return len(p) - len(rest), w.err
}

// Close writes the rest of the file.
func (w *gzipWriter) Close() error {
	w.startChunk()
	for len(w.inFlight) > 0 {
		w.writeOldest()
	}
	if w.err != nil {
		return w.err
	}

	trailer := binary.LittleEndian.AppendUint32([]byte(finalDeflateBlock), w.checksum)
	trailer = binary.LittleEndian.AppendUint32(trailer, w.size)
	_, err := w.out.Write(trailer)
	return err
}

// wait waits for the goroutines of a writer that is abandoned without Close.
func (w *gzipWriter) wait() {
	for _, c := range w.inFlight {
		c.compressing.Wait()
	}
}

func (w *gzipWriter) startChunk() {
	c := w.filling
	c.compressing.Go(func() { c.err = c.compress() })
	w.inFlight = append(w.inFlight, c)
	w.checksum = crc32.Update(w.checksum, crc32.IEEETable, c.input)
	w.size += uint32(len(c.input))
}

// writeOldest waits for the first chunk in flight, writes it, and returns it empty.
func (w *gzipWriter) writeOldest() *gzipChunk {
	c := w.inFlight[0]
	w.inFlight = slices.Delete(w.inFlight, 0, 1)
	c.compressing.Wait()

	if w.err == nil {
		w.err = c.err
	}
	if w.err == nil {
		_, w.err = w.out.Write(c.output.Bytes())
	}

	c.input = c.input[:0]
	c.output.Reset()
	return c
}

// gzipChunk is a part of the input with its compressors, which are reused. While it is in flight, its goroutine owns
// output and the fields after it.
type gzipChunk struct {
	input       []byte
	compressing sync.WaitGroup

	output  bytes.Buffer
	err     error
	matcher *flate.Writer
	huffman *flate.Writer
}

// compress appends the deflate blocks of c.input to c.output.
//
// If compress/flate finds no match in a block, it stores that block as it is. The base64 of compressed or encrypted values
// would then take a third more space than the values, so we replace such a block with one that has only Huffman codes. That
// leaves later blocks valid, because their matches refer to the decompressed bytes.
func (c *gzipChunk) compress() error {
	if c.matcher == nil {
		var matcherErr, huffmanErr error
		c.matcher, matcherErr = flate.NewWriter(nil, flate.DefaultCompression)
		c.huffman, huffmanErr = flate.NewWriter(nil, flate.HuffmanOnly)
		if err := errors.Join(matcherErr, huffmanErr); err != nil {
			return err
		}
	}
	c.matcher.Reset(&c.output)
	c.huffman.Reset(&c.output)

	for block := range slices.Chunk(c.input, deflateBlockBytes) {
		start := c.output.Len()
		if err := writeBlock(c.matcher, block); err != nil {
			return err
		}
		if c.output.Len()-start < len(block) {
			continue
		}

		c.output.Truncate(start)
		if err := writeBlock(c.huffman, block); err != nil {
			return err
		}
	}
	return nil
}

// writeBlock compresses block up to a byte boundary of the output.
func writeBlock(w *flate.Writer, block []byte) error {
	if _, err := w.Write(block); err != nil {
		return err
	}
	return w.Flush()
}

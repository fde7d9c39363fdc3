// Package resp parses commands and encodes replies in the Redis protocol, RESP2 and
// RESP3.
package resp

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
)

const (
	// BufferSize fits a typical pipeline of commands, and is the limit on an inline command.
	BufferSize = 16 << 10
	// FirstPiece is the initial buffer size for an argument. The buffer doubles as data arrives, so a declared length
	// alone cannot cause a large allocation.
	FirstPiece = 4 << 10
	// ArgumentSize is the memory overhead of an argument: its slice header.
	ArgumentSize = 24
	// maxArguments bounds the memory of a multi-key command, which needs a few hundred bytes for each key while it runs.
	maxArguments = 1 << 17
	// maxArgumentSize is the largest argument that is skipped with an error reply. A larger one is a protocol error.
	// Redis has the same limit.
	maxArgumentSize = 512 << 20
)

// ErrProtocol reports input that is not valid RESP. The connection must be closed.
var ErrProtocol = errors.New("ERR Protocol error")

// Reader parses commands. Its allocations are proportional to the input received, plus FirstPiece.
type Reader struct {
	*bufio.Reader
	Take func(bytes int64) error // called with a command's size so far, before buffering; an error rejects the command

	name []byte
}

// Name returns the name of the command that is being read, for use in Take. It is nil until the name has arrived.
func (r *Reader) Name() []byte { return r.name }

// Command reads one command, whose name is args[0]. A non-nil second result is a rejection: the command was consumed
// but must not be run, and the connection remains usable.
func (r *Reader) Command() (args [][]byte, rejected, err error) {
	defer func() { r.name = nil }()
	line, err := r.readLine()
	if err != nil {
		return nil, nil, err
	}
	if !bytes.HasPrefix(line, []byte("*")) {
		args, err = splitInline(line)
		if n := len(args); n > 0 && bytes.HasPrefix(args[n-1], []byte("HTTP/")) { // a web page could smuggle commands in the body of an HTTP request
			err = fmt.Errorf("%w: this port expects the Redis protocol, not HTTP", ErrProtocol)
		} else if n > 0 {
			r.name = args[0]
			rejected = r.Take(int64(len(line) + n*ArgumentSize))
		}
		return args, rejected, err
	}
	count, err := parseLength(line, '*', math.MaxInt32)
	if count > maxArguments {
		rejected = fmt.Errorf("the command has %d arguments; the limit is %d, so split it", count, maxArguments)
	}
	for size := int64(0); count > 0 && err == nil; count-- {
		var length int64
		if line, err = r.readLine(); err == nil {
			length, err = parseLength(line, '$', maxArgumentSize)
		}
		if err != nil {
			break
		}
		if size += length + ArgumentSize; rejected == nil {
			rejected = r.Take(size)
		}
		if rejected != nil {
			args = nil
		}
		var arg []byte
		if arg, err = r.readArgument(int(length), rejected == nil); rejected == nil {
			args = append(args, arg)
			r.name = args[0]
		}
	}
	return args, rejected, err
}

// readLine returns the next line without its terminator. The result is valid until the next read.
func (r *Reader) readLine() ([]byte, error) {
	line, err := r.ReadSlice('\n')
	if errors.Is(err, bufio.ErrBufferFull) {
		err = fmt.Errorf("%w: too big inline request: the limit is %d bytes", ErrProtocol, BufferSize)
	}
	return bytes.TrimRight(line, "\r\n"), err
}

func parseLength(line []byte, kind byte, limit int64) (int64, error) {
	text, is := bytes.CutPrefix(line, []byte{kind})
	n, err := strconv.ParseInt(string(text), 10, 64)
	if !is || err != nil || n < 0 || n > limit {
		return 0, fmt.Errorf("%w: expected '%c' and a length, got '%.20s'", ErrProtocol, kind, line)
	}
	return n, nil
}

// readArgument reads a bulk string and its terminator, and either returns or discards the string. The result has no
// spare capacity, because the store retains it.
func (r *Reader) readArgument(length int, keep bool) (arg []byte, err error) {
	if !keep {
		_, err = r.Discard(length)
	}
	for read := 0; keep && err == nil && (arg == nil || read < length); read = len(arg) {
		arg = append(make([]byte, 0, min(length, max(FirstPiece, 2*read))), arg...)
		arg = arg[:cap(arg)]
		_, err = io.ReadFull(r, arg[read:])
	}
	var end [2]byte
	if err == nil {
		_, err = io.ReadFull(r, end[:])
	}
	if err == nil && end != [2]byte{'\r', '\n'} {
		err = fmt.Errorf("%w: argument is longer than its declared length", ErrProtocol)
	}
	return arg, err
}

// Status is a simple string reply, such as OK.
type Status string

// Fields holds alternating names and values. It is encoded as a map in RESP3, and as an array in RESP2.
type Fields []any

// Encode writes a reply, which is a Status, Fields, []byte, string, int, []any, [][]byte, error or nil. Write errors
// are reported by w.Flush.
func Encode(w *bufio.Writer, reply any, resp3 bool) {
	line := func(kind string, text any) { _, _ = fmt.Fprint(w, kind, text, "\r\n") }
	var elements []any
	switch a := reply.(type) {
	case nil:
		if resp3 {
			line("_", "")
		} else {
			line("$", -1)
		}
	case Status:
		line("+", string(a))
	case error:
		line("-", strings.NewReplacer("\r", " ", "\n", " ").Replace(a.Error()))
	case int:
		line(":", a)
	case string:
		Encode(w, []byte(a), resp3)
	case []byte:
		line("$", len(a))
		_, _ = w.Write(a)
		line("", "")
	case []any:
		line("*", len(a))
		elements = a
	case [][]byte:
		line("*", len(a))
		for _, e := range a {
			Encode(w, e, resp3)
		}
	case Fields:
		if elements = a; resp3 {
			line("%", len(a)/2)
		} else {
			line("*", len(a))
		}
	}
	for _, e := range elements {
		Encode(w, e, resp3)
	}
}

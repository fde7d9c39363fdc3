package resp

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// No input causes a panic, or allocations out of proportion to its size.
func FuzzCommand(f *testing.F) {
	for _, in := range []string{
		"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n", "PING\r\n", "\r\n", "*0\r\n", "*-1\r\n", "*1000000\r\n", "*65536\r\n$0\r\n\r\n", "*1\r\n$536870912\r\nx", "*1\r\n$-1\r\n",
		"*1\r\n$3\r\nPING\r\n", "*1\r\n:3\r\n", "GET / HTTP/1.1\r\nHost: a\r\n\r\n", "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$20000\r\n" + strings.Repeat("x", 20000) + "\r\n",
		"*131073\r\n$0\r\n\r\n", "SET k \"a b\"\r\n", strings.Repeat("a ", 8000) + "\n",
		strings.Repeat("x", 2*BufferSize), "*2\r\n$3\r\nGET\r\n$999999\r\n" + strings.Repeat("k", 999999) + "\r\n*1\r\n$4\r\nPING\r\n",
	} {
		f.Add([]byte(in))
	}
	f.Fuzz(func(t *testing.T, in []byte) {
		const limit = 500_000
		r := Reader{Reader: bufio.NewReaderSize(bytes.NewReader(in), BufferSize), Take: func(n int64) error {
			if n > limit {
				return errLarge
			}
			return nil
		}}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		for {
			args, rejected, err := r.Command()
			size := 0
			for _, arg := range args {
				if size += len(arg); cap(arg) != len(arg) && in[0] == '*' {
					t.Errorf("an argument of %d bytes has capacity %d", len(arg), cap(arg))
				}
			}
			if size > limit {
				t.Errorf("%d bytes were retained, error %v", size, rejected)
			}
			if err != nil {
				break
			}
		}
		runtime.ReadMemStats(&after)
		// The factor allows for the growth of buffers, and for slice headers that are twelve times the size of an inline
		// argument.
		if got, sent := after.TotalAlloc-before.TotalAlloc, uint64(len(in)); got > 80*sent+2*FirstPiece+4096 {
			t.Errorf("%d bytes were sent, and %d allocated", sent, got)
		}
	})
}

// Any two arguments survive quoting, and no line yields more bytes than it has.
func FuzzSplitInline(f *testing.F) {
	f.Add([]byte(`SET k "a\x4"`), []byte(`'it\'s' x`))
	f.Add([]byte("a\"\\"), []byte{})
	f.Fuzz(func(t *testing.T, a, b []byte) {
		args, err := splitInline(a)
		if len(bytes.Join(args, nil)) > len(a) || err != nil && !errors.Is(err, ErrProtocol) {
			t.Errorf("%q gives %q, %v", a, args, err)
		}
		var line []byte
		for _, arg := range [][]byte{a, b} {
			line = append(line, ` "`...)
			for _, c := range arg {
				if c == '"' || c == '\\' || c < ' ' {
					line = fmt.Appendf(line, `\x%02x`, c)
				} else {
					line = append(line, c)
				}
			}
			line = append(line, '"')
		}
		if args, err = splitInline(line); err != nil || !slices.EqualFunc(args, [][]byte{a, b}, bytes.Equal) {
			t.Errorf("%q gives %q, %v", line, args, err)
		}
	})
}

func TestSplitInline_Quoting(t *testing.T) {
	for line, want := range map[string]string{
		" a\t b ":           `["a" "b"]`,
		`"" ''`:             `["" ""]`,
		`k"a b" c\n`:        `["ka b" "c\\n"]`,
		`"\n\x41\x4\q\\\""`: `["\nAx4q\\\""]`,
		`'\n\'"'`:           `["\\n'\""]`,
		`"a`:                "unbalanced",
		`"a"b`:              "unbalanced",
		`'a\'`:              "unbalanced",
	} {
		if args, err := splitInline([]byte(line)); !strings.Contains(fmt.Sprintf("%q %v", args, err), want) {
			t.Errorf("%s gives %q, %v; want %s", line, args, err, want)
		}
	}
}

var errLarge = errors.New("too large")

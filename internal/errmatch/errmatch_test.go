package errmatch

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"syscall"
	"testing"
)

// listError is not comparable.
type listError []error

func (listError) Error() string     { return "list" }
func (e listError) Unwrap() []error { return e }

// Index agrees with errors.Is on every tree of up to three levels.
func TestIndex_MatchesErrorsIs(t *testing.T) {
	wrapsEOF := fmt.Errorf("read: %w", io.EOF)
	sentinels := Sentinels{wrapsEOF, context.Canceled, fs.ErrNotExist, io.EOF}

	// ENOENT matches ErrNotExist through its Is method.
	trees := []error{nil, io.ErrClosedPipe, io.EOF, syscall.ENOENT, context.Canceled, wrapsEOF}
	for range 2 {
		subtrees := trees
		for _, left := range subtrees {
			trees = append(trees, fmt.Errorf("wrapped: %w", left))
			for _, right := range subtrees {
				trees = append(trees, listError{left, right})
			}
		}
	}

	for _, err := range trees {
		want := slices.IndexFunc(sentinels, func(sentinel error) bool { return errors.Is(err, sentinel) })
		if got, ok := sentinels.Index(err); ok != (want >= 0) || ok && got != want {
			t.Fatalf("Index(%#v) = %d, %v, want %d", err, got, ok, want)
		}
	}
}

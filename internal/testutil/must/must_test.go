package must_test

import (
	"io"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// fatalRecorder records the arguments of Fatal instead of ending the test.
type fatalRecorder struct{ args []any }

func (*fatalRecorder) Helper() {}

func (e *fatalRecorder) Fatal(by ...any) { e.args = by }

func TestMust_FailsOnlyOnError(t *testing.T) {
	e := &fatalRecorder{}
	if must.Do(e, nil); must.Get(7, nil)(e) != 7 || e.args != nil {
		t.Errorf("Fatal(%v) was called without an error", e.args)
	}
	if must.Get(7, io.EOF)(e); len(e.args) != 1 || e.args[0] != io.EOF { //nolint:errorlint // identity is intended
		t.Errorf("Fatal got %v, want the error", e.args)
	}
}

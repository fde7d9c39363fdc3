package main

import (
	"os"
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring/secret"
)

// Each step of a rotation can be repeated. One that is out of order, or has an invalid file, changes nothing.
func TestSecret_RotationSteps(t *testing.T) {
	s := testShell{t: t}
	expand := strings.NewReplacer("A", secret.New()+"\n", "B", secret.New()+"\n", "N", secret.New()+"\n").Replace
	for _, tc := range []struct {
		step, file, newFile, want string
		code                      exit.Code
	}{
		{"add", "A", "N", "AN", exit.OK},
		{"add", "AA", "N", "AN", exit.OK},
		{"add", "AN", "N", "AN", exit.OK},
		{"add", "NA", "N", "NA", exit.OK},
		{"add", "AB", "N", "AB", exit.Conflict},
		{"add", "A", "A", "A", exit.Conflict},
		{"add", "A", "", "A", exit.Usage},
		{"add", "hunter2", "N", "hunter2", exit.Usage},
		{"promote", "AN", "N", "NA", exit.OK},
		{"promote", "NA", "N", "NA", exit.OK},
		{"promote", "A", "N", "A", exit.Conflict},
		{"prune", "NA", "N", "N", exit.OK},
		{"prune", "N", "N", "N", exit.OK},
		{"prune", "AB", "AB", "A", exit.OK},
		{"prune", "AN", "N", "AN", exit.Conflict},
		{"prune", "A", "N", "A", exit.Conflict},
	} {
		file := writeTempFile(t, "secret", expand(tc.file))
		result := s.run(tc.code, "secret", tc.step, file, writeTempFile(t, "secret.new", expand(tc.newFile)))
		if got := string(must.Get(os.ReadFile(file))(t)); got != expand(tc.want) {
			t.Errorf("%+v: the file has %q", tc, got)
		}
		wantOmits(t, tc.step, result.out+result.err, append(strings.Fields(expand("ABN")), "hunter2")...)
	}
}

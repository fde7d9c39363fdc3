package main

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

// indexCase is one of the conformance cases that all clients share.
type indexCase struct {
	Name, Bucket string
	Fields       []string
	Values       map[string][]string // several are siblings
	Queries      []indexQuery
}

type indexQuery struct {
	Equal, Keys                 []string
	Prefix, From, Before, Error string
	Reverse                     bool
}

func (q indexQuery) flags(bucket string) []string {
	flags := []string{"--bucket", bucket, "--index", "ix", fmt.Sprint("--reverse=", q.Reverse)}
	for _, value := range q.Equal {
		flags = append(flags, "--eq", value)
	}
	for flag, value := range map[string]string{"--prefix": q.Prefix, "--from": q.From, "--before": q.Before} {
		if value != "" {
			flags = append(flags, flag, value)
		}
	}
	return flags
}

// Both keys and export return the keys of each shared case, in order.
func TestIndex_Conformance(t *testing.T) {
	var suite struct{ Cases, Rejected []indexCase }
	must.Do(t, json.Unmarshal(must.Get(os.ReadFile("../../api/client/testdata/indexes.json"))(t), &suite))
	if len(suite.Cases) == 0 || len(suite.Rejected) == 0 {
		t.Fatal("the file has no cases")
	}

	s := startNode(t)
	for _, c := range suite.Cases {
		for key, siblings := range c.Values {
			var seed struct{ Context string }
			s.runJSON(&seed, "put", key, "seed", "--bucket", c.Bucket)
			for _, value := range siblings {
				s.run(exit.OK, "put", "--bucket", c.Bucket, "--context", seed.Context, "--", key, value)
			}
		}
		s.run(exit.OK, append([]string{"index", "create", "--bucket", c.Bucket, "ix"}, c.Fields...)...)

		for _, q := range c.Queries {
			checkQuery(s, q, append([]string{"keys", "--output", "json"}, q.flags(c.Bucket)...))
			checkQuery(s, q, append([]string{"export"}, q.flags(c.Bucket)...))
		}
	}
	for _, c := range suite.Rejected {
		s.run(exit.Usage, append([]string{"index", "create", "ix"}, c.Fields...)...)
	}
}

func checkQuery(s testShell, q indexQuery, args []string) {
	s.t.Helper()
	if q.Error != "" {
		wantContains(s.t, "error", s.run(exit.Usage, args...).err, "query of index")
		return
	}

	r := s.run(exit.OK, args...)
	var keys []string
	for line := range strings.Lines(r.out) {
		var record struct{ Key string }
		must.Do(s.t, json.Unmarshal([]byte(line), &record))
		if record.Key != "" {
			keys = append(keys, record.Key)
		}
	}
	omitsValues := slices.Contains(args, "ix-sparse")
	if !slices.Equal(keys, q.Keys) || strings.Contains(r.err, "warning") != omitsValues {
		s.t.Errorf("%q: got %q and %q, want %q", args, keys, r.err, q.Keys)
	}
}

// Each mistake with an index gets its own exit code or warning.
func TestIndex_CreateListDrop(t *testing.T) {
	const bucket = "--bucket=orders"
	s := startNode(t)
	s.run(exit.NotFound, "index", "create", "by-status", "status", bucket)
	s.run(exit.OK, "put", "1", `{"status":"paid, sent"}`, bucket)
	s.run(exit.Usage, "index", "create", "by-status", bucket)

	for range 2 {
		if r := s.run(exit.OK, "index", "create", "by-status", "status", bucket); strings.Contains(r.err, "warning") {
			t.Errorf("needless warning: %s", r.err)
		}
	}
	s.run(exit.Conflict, "index", "create", "by-status", "state", bucket)
	wantContains(t, "wrong path", s.run(exit.OK, "index", "create", "typo", "stauts", bucket).err, "warning", "stauts")
	wantContains(t, "wrong type", s.run(exit.OK, "index", "create", "type", "status:time", bucket).err, "warning", "not a time")
	wantContains(t, "list", s.run(exit.OK, "index", "list").out, "orders", "by-status", "status:time", "ready")
	s.run(exit.NotFound, "index", "list", "--bucket", "missing")

	wantContains(t, "value with a comma", s.run(exit.OK, "keys", bucket, "--index", "by-status", "--eq", "paid, sent").out, "1\n")
	s.run(exit.Usage, "keys", bucket, "--eq", "paid")
	s.run(exit.Usage, "export", bucket, "--index", "")
	file := filepath.Join(t.TempDir(), "orders.export")
	s.run(exit.OK, "export", bucket, "--out", file)
	wantContains(t, "overwrite", s.run(exit.Usage, "export", bucket, "--index", "typo", "--out", file).err, "partial export")

	s.runStdin(exit.Failure, "no\n", "index", "drop", "by-status", bucket)
	s.run(exit.OK, "index", "drop", "by-status", "--yes", bucket)
	s.run(exit.NotFound, "index", "drop", "by-status", "--yes", bucket)
	s.run(exit.NotFound, "keys", bucket, "--index", "by-status")
}

// The command polls until the index is ready, and prints the warning of the finished build.
func TestIndex_CreateWaits(t *testing.T) {
	var polls atomic.Int32
	s := startFakeNode(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		state := `"progress":0.425,"building":["n1","n3"]`
		if r.Method == http.MethodGet && strings.HasSuffix(r.URL.Path, "/ix") && polls.Add(1) >= 3 {
			state = `"ready":true,"building":["n3"],"warning":"it is empty"`
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = fmt.Fprintf(w, `{"name":"ix","fields":["a"],%s}`, state) // the command reports a failure
	}))

	wantContains(t, "no wait", s.run(exit.OK, "index", "create", "ix", "a", "--pinned", "--wait=false").out, "building on n1 and n3 (42%)")
	r := s.run(exit.OK, "index", "create", "ix", "a", "--pinned")
	wantContains(t, "result", r.out+r.err, "ready; still building on n3", "it is empty")
}

// An import, and each query after it, warns of the values that an existing index omits.
func TestIndex_WarnsAfterImport(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "index", "create", "by-total", "total:number")
	s.run(exit.OK, "index", "create", "by-id", "id")
	if r := s.runStdin(exit.OK, "id,total\na,950\n", "import", "-", "--key", "id"); strings.Contains(r.err, "warning") {
		t.Errorf("needless warning: %s", r.err)
	}

	warning := []string{"warning: by-total in default", "omits 1 of 2", `key "b", which has "1,200"`}
	wantContains(t, "import", s.runStdin(exit.OK, "id,total\nb,\"1,200\"\n", "import", "-", "--key", "id").err, warning...)
	for _, command := range []string{"keys", "export"} {
		wantContains(t, command, s.run(exit.OK, command, "--index", "by-total", "--from", "100").err, warning...)
		if r := s.run(exit.OK, command, "--index", "by-id"); strings.Contains(r.err, "warning") {
			t.Errorf("%s warns of another index: %s", command, r.err)
		}
	}
}

// The list says how to rebuild an index with earlier rules, unless they make no difference for its fields.
func TestIndex_ListExplainsRebuild(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "index", "create", "new", "status", "created:time")
	s.run(exit.OK, "index", "create", "typed", "total:number", "--level", "9")
	if r := s.run(exit.OK, "index", "list"); r.err != "" {
		t.Errorf("needless warning: %s", r.err)
	}

	s.run(exit.OK, "index", "create", "old", "status", "created:time", "--level", "9")
	wantContains(t, "list", s.run(exit.OK, "index", "list").err, "old in default keeps the rules of format level 9", "henge index create NEW_NAME status created:time --bucket default")
}

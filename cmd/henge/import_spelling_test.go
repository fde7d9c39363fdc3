package main

import (
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

// Enclosing apostrophes are kept, and values that look like them survive an export as CSV.
func TestImport_EnclosedCells(t *testing.T) {
	s := startNode(t)
	if r := s.runStdin(exit.OK, "id,a,b,c\n1,'@home',@home',x\n", "import", "--key", "id"); r.err != "" {
		t.Errorf("got the messages %q", r.err)
	}
	const value = `{"id":"1","a":"'@home'","b":"@home'","c":"x"}`
	s.wantValue("default", "1", value)

	s.runStdin(exit.OK, s.run(exit.OK, "export", "--format", "csv").out, "import", "--key", "id", "--bucket", "copy")
	s.wantValue("copy", "1", value)
}

// A document counts as stored, although it is rendered differently than its record, also if it has replaced another.
func TestImport_VerifiesDocuments(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "bucket", "create", "docs", "--policy", "merge")
	s.run(exit.OK, "merge", "A", "--bucket", "docs", "--inc", "n=4", "--add", "tags=y", "--add", "tags=x")
	for _, input := range []string{
		`{"sku": "A", "n": 4.0, "tags": ["x", "y"], "z": {"b": null, "a": {}, "c": []}, "\u00e9<": "\u00e9<", "big": 9007199254740993}`,
		`{"sku":"A","n":4e0,"tags":["y","x"],"z":1,"z":2}`,
		"sku,name\nA,tea\n",
	} {
		r := s.runStdin(exit.OK, input, "import", "--bucket", "docs", "--key", "sku", "--verify")
		wantContains(t, input, r.out, "1 acknowledged keys read back: 0 missing")
	}
}

// A name from the file is one argument in the advice, whatever it contains.
func TestImport_AdviceQuotesNames(t *testing.T) {
	s := startNode(t)
	for input, want := range map[string]string{
		`{"Ann's list":[{"id":"a"}]}`:  `add --records 'Ann'\''s list'`,
		`{"id":{"a' --b 'c":1,"d":2}}`: `such as --key 'id.a'\'' --b '\''c'`,
	} {
		wantContains(t, input, s.runStdin(exit.Failure, input, "import", "--key", "id").err, want)
	}
}

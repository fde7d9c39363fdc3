package main

import (
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

// Import reads the CSV files of export, whatever their cells look like, and those of other programs with --verbatim.
func TestImport_ValidCSV(t *testing.T) {
	s := startNode(t)
	const value = `{"id":"1","address":"12 High Street\nSpringfield, IL","note":"x\n2,b,y\n3,c,z\n4,d,12","sum":"=1+1"}`
	const rowLike = `{"id":"2","address":"a","note":"x,y\n2,b,y,z\n3,c,12","sum":"1"}`
	s.run(exit.OK, "put", "1", value, "-b", "source", "--type", "application/json")
	s.run(exit.OK, "put", "2", rowLike, "-b", "source", "--type", "application/json")
	s.runStdin(exit.OK, s.run(exit.OK, "export", "-b", "source", "--format", "csv").out, "import", "-b", "copy", "--key", "id")
	s.wantValue("copy", "1", value)
	s.wantValue("copy", "2", rowLike)

	const file = "id,a,b\n1,'@home',\"x\n2,b,y\n3,c,12\"\n"
	wantContains(t, "rows in a cell", s.runStdin(exit.Failure, file, "import", "--key", "id").err, "--verbatim")
	s.run(exit.NotFound, "get", "2")
	wantContains(t, "apostrophe", s.runStdin(exit.OK, "id,a\n1,'@home\n", "import", "--key", "id").err, "apostrophe", "--verbatim")
	if r := s.runStdin(exit.OK, file, "import", "--key", "id", "--verbatim"); strings.Contains(r.err, "line") {
		t.Errorf("got the messages %q", r.err)
	}
	s.wantValue("default", "1", `{"id":"1","a":"'@home'","b":"x\n2,b,y\n3,c,12"}`)
}

// A file of export is not stored inside values unless the user names a format.
func TestImport_RejectsExportWithKey(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "put", "tea", "450", "-b", "source")
	exported := s.run(exit.OK, "export", "-b", "source").out

	wantContains(t, "error", s.runStdin(exit.Usage, exported, "import", "--key", "key").err, "--format export", "--format ndjson")
	s.run(exit.NotFound, "get", "tea")
	s.runStdin(exit.OK, exported, "import", "--key", "key", "--format", "ndjson")
	s.wantValue("default", "tea", strings.TrimSpace(exported))
}

// The items of DynamoDB become plain JSON under keys that are joined with a slash, and keep their digits and their expiry.
func TestImport_DynamoDB(t *testing.T) {
	s := startNode(t)
	const scan = `{"Items":[{"PK":{"S":"player001"},"SK":{"S":"ITEMS#001"},"gold":{"N":"9007199254740993.10"},"end":{"N":"4000000000"}}]}`
	s.runStdin(exit.OK, scan, "import", "--records", "Items", "--key", "PK,SK", "--dynamodb", "--expires-field", "end", "--verify")
	s.wantValue("default", "player001/ITEMS#001", `{"PK":"player001","SK":"ITEMS#001","gold":9007199254740993.10,"end":4000000000}`)
	wantContains(t, "expiry", s.run(exit.OK, "get", "player001/ITEMS#001", "-o", "json").out, `"expires_at":"2096-10-02T07:06:40Z"`)
	wantContains(t, "CSV", s.runStdin(exit.Usage, "id\n1\n", "import", "--key", "id", "--format", "csv", "--dynamodb").err, "only to JSON")
}

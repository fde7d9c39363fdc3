package output

import (
	"strings"
	"testing"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

func compactText(t *testing.T, e request.Explanation) string {
	t.Helper()
	var b strings.Builder
	must.Do(t, CompactExplanation(&b, e))
	return strings.Join(strings.Fields(b.String()), " ")
}

// A read is complete only if every node has responded.
func TestCompactExplanation_SilentNode(t *testing.T) {
	e := sampleExplanation()
	if text := compactText(t, e); !strings.Contains(text, "2 nothing unknown") {
		t.Errorf("with a silent node: %s", text)
	}
	e.Replicas[1].Result = request.ResultOK
	if text := compactText(t, e); !strings.Contains(text, "2 nothing yes") {
		t.Errorf("with all nodes: %s", text)
	}
}

// A value is followed by its metadata, and a document by the values that its conflicts hide.
func TestCompactExplanation_MetadataAndConflicts(t *testing.T) {
	e := sampleExplanation()
	e.Summary.Values[0].Meta = map[string]string{"zone": "eu", "team": "a\x1bb"}
	if text := compactText(t, e); !strings.Contains(text, "green meta team=a b meta zone=eu") {
		t.Errorf("a value: %s", text)
	}

	e.Summary.State = request.KeyDocument
	e.Summary.Conflicts = []request.FieldConflict{{Path: "size", Values: []string{`"L"`, `"M"`, `"S"`}}}
	if text := compactText(t, e); !strings.Contains(text, `HIDDEN VALUE size "M" size "S"`) {
		t.Errorf("a document: %s", text)
	}
}

func TestBuckets_UnknownSize(t *testing.T) {
	var b strings.Builder
	usage := request.Usage{Estimated: true, Coverage: 0.1, Buckets: []request.BucketUsage{{Name: "carts", SizeUnknown: true}}}
	must.Do(t, Buckets(&b, []wire.Bucket{{Name: "carts"}}, usage))
	if text := b.String(); !strings.Contains(text, "unknown") || strings.Contains(text, "~0") {
		t.Errorf("got\n%s", text)
	}
}

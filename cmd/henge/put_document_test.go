package main

import (
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

// A put of a document succeeds beside another client's write, and warns only if the document then differs from its value.
func TestPut_WarnsIfDocumentDiffers(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "bucket", "create", "pages", "--policy", "merge")
	var receipt struct {
		Context string `json:"context"`
	}
	s.runJSON(&receipt, "put", "home", `{"public":false}`, "-b", "pages")
	if warning := s.run(exit.OK, "put", "home", `{"public":false}`, "-b", "pages", "--context", receipt.Context).err; warning != "" {
		t.Errorf("a put that was stored as it is prints %q", warning)
	}

	s.run(exit.OK, "merge", "home", "-b", "pages", "--inc", "views=1")
	put := s.run(exit.OK, "put", "home", `{"public":true}`, "-b", "pages", "--context", receipt.Context)
	wantContains(t, "output", put.out, "stored home in pages")
	wantContains(t, "warning", put.err, "the stored value differs from the one that was put", "henge get home --bucket pages")
}

package api_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

const defaultKeys = "/v1/buckets/default/keys"

func TestDeleteRange_Pages(t *testing.T) {
	h := openNode(t).Handler()
	for _, k := range []string{"a", "b1", "b2", "b3", "c"} {
		requireStatus(t, doRequest(t, h, newRequest("PUT", defaultKeys+"/"+k, "v")), 204)
	}
	for _, query := range []string{"", "?limit=5", "?prefix=", "?prefix=&before=c", "?from=a&before=", "?prefix=b&cursor=!", "?prefix=b&w=9", "?prefix=b&from=2", "?prefix=b&before=z&dry_run=true"} {
		requireStatus(t, doRequest(t, h, newRequest("DELETE", defaultKeys+query, "")), 400)
	}
	requireStatus(t, doRequest(t, h, newRequest("DELETE", defaultKeys+"?prefix=b", `{"before":"b2"}`)), 400)
	dry := decodeJSON[wire.Line](t, requireStatus(t, doRequest(t, h, newRequest("DELETE", defaultKeys+"?prefix=b&dry_run=true", "")), 200))
	if *dry.Count != 3 {
		t.Errorf("a dry run counted %d keys, want 3", *dry.Count)
	}
	page := decodeJSON[wire.Line](t, requireStatus(t, doRequest(t, h, newRequest("DELETE", defaultKeys+"?from=b&before=c&limit=2", "")), 200))
	if *page.Count != 2 || *page.Complete {
		t.Errorf("first page: deleted %d, complete %v", *page.Count, *page.Complete)
	}
	page = decodeJSON[wire.Line](t, requireStatus(t, doRequest(t, h, newRequest("DELETE", defaultKeys+"?from=b&before=c&cursor="+page.Cursor, "")), 200))
	if *page.Count != 1 || !*page.Complete {
		t.Errorf("second page: deleted %d, complete %v", *page.Count, *page.Complete)
	}
	left, last := parseListing(t, doRequest(t, h, newRequest("GET", defaultKeys+"?reverse=true&metadata=true", "")))
	if len(left) != 2 || left[0].String() != "c" || *last.Skipped != 3 || !*last.Sorted {
		t.Fatalf("left %+v, %+v", left, last)
	}
	if s := left[0].Siblings[0]; *s.Size != 1 || s.Value != nil || s.Base64 != nil {
		t.Errorf("metadata: %+v", s)
	}
}

func TestRange_Errors(t *testing.T) {
	for status, err := range map[int]error{404: request.ErrNoBucket, 409: request.ErrLevel, 500: errors.New("surprise"), 503: request.ErrNotReady, 504: request.ErrTimeout} {
		for _, method := range []string{"GET", "HEAD", "DELETE"} {
			requireStatus(t, doRequest(t, newServer(t, &fakeNode{err: err}), newRequest(method, defaultKeys+"?from=a", "")), status)
		}
	}
	full := &fakeNode{entries: []request.Entry{{Key: "a"}}, err: request.ErrFull}
	requireStatus(t, doRequest(t, newServer(t, full), newRequest("DELETE", defaultKeys+"?from=a", "")), 507)
}

func TestRange_Rights(t *testing.T) {
	writes, writer := newToken("writer", access.Write)
	lists, lister := newToken("lister", access.List)
	s := restrictedNode(writer, lister)
	h := newServer(t, s)
	for _, r := range [][3]string{{"GET", "metadata=true", lists}, {"DELETE", "prefix=a", lists}, {"DELETE", "prefix=a", writes}} {
		requireStatus(t, doRequest(t, h, newRequest(r[0], fmt.Sprint("/v1/buckets/b/keys?", r[1]), "", "Authorization", r[2])), 403)
	}
	if s.calls != 0 {
		t.Errorf("%d calls reached the coordinator", s.calls)
	}
}

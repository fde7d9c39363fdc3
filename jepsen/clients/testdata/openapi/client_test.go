// These tests drive the node at HENGE_URL with client.go, which TestOpenAPI_GeneratedGoClient generates.
package henge

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// check returns a function that fails the test unless a call has returned a response with the given status.
func check[R interface{ StatusCode() int }](response R, err error) func(*testing.T, int) R {
	return func(t *testing.T, status int) R {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		if response.StatusCode() != status {
			t.Fatalf("status %d, want %d", response.StatusCode(), status)
		}
		return response
	}
}

func checkProblem(t *testing.T, p *Problem, code string) {
	t.Helper()
	if p == nil || p.Code != code || p.Outcome != "none" {
		t.Errorf("problem %+v, want the code %s and the outcome none", p, code)
	}
}

// testBucket is a new bucket with the policy siblings.
type testBucket struct {
	t      *testing.T
	client *ClientWithResponses
	name   string
}

func newBucket(t *testing.T, name string) *testBucket {
	t.Helper()
	client, err := NewClientWithResponses(os.Getenv("HENGE_URL"))
	if err != nil {
		t.Fatal(err)
	}

	// No request may time out, however busy the machine is.
	check(client.PutSettingsWithResponse(t.Context(), nil, SettingsChange{TimeoutMs: new(30_000)}))(t, http.StatusOK)

	created := check(client.PutBucketWithResponse(t.Context(), name, nil, BucketChange{Policy: "siblings"}))(t, http.StatusOK)
	if created.JSON200.Name != name {
		t.Fatalf("created the bucket %+v, want %s", created.JSON200, name)
	}
	return &testBucket{t: t, client: client, name: name}
}

func (b *testBucket) put(key, value string, params *PutKeyParams, status int, editors ...RequestEditorFn) *PutKeyResponse {
	b.t.Helper()
	body := strings.NewReader(value)
	return check(b.client.PutKeyWithBodyWithResponse(b.t.Context(), b.name, key, params, "text/plain", body, editors...))(b.t, status)
}

func (b *testBucket) get(key string, params *GetKeyParams, status int) *GetKeyResponse {
	b.t.Helper()
	return check(b.client.GetKeyWithResponse(b.t.Context(), b.name, key, params))(b.t, status)
}

// Values are returned unchanged. In particular, a value in JSON is not decoded as a problem document.
func TestKeys_RoundTrip(t *testing.T) {
	b := newBucket(t, "values")
	for _, tc := range []struct{ key, contentType, value string }{
		{"binary", "application/octet-stream", "\x00\xff\x80"},
		{"a//b/../c d?é", "text/plain", "milk"},
		{"array", "application/json", "[1,2]"},
		{"order", "application/json", `{"status":"paid"}`},
	} {
		params := &PutKeyParams{Prefer: new("return=representation")}
		body := strings.NewReader(tc.value)
		written := check(b.client.PutKeyWithBodyWithResponse(t.Context(), b.name, tc.key, params, tc.contentType, body))(t, http.StatusOK)
		read := b.get(tc.key, nil, http.StatusOK)
		if string(written.Body) != tc.value || string(read.Body) != tc.value {
			t.Errorf("%s: the put returned %q and the get %q, want %q", tc.key, written.Body, read.Body, tc.value)
		}

		check(b.client.DeleteKeyWithResponse(t.Context(), b.name, tc.key, nil))(t, http.StatusNoContent)
		checkProblem(t, b.get(tc.key, nil, http.StatusNotFound).ApplicationproblemJSON404, "not_found")
	}
}

func TestKeys_MetadataAndExpiry(t *testing.T) {
	b := newBucket(t, "metadata")
	expiry := time.Now().Add(time.Hour).Truncate(time.Millisecond)
	b.put("k", "v", &PutKeyParams{XHengeMeta: new("team=a"), HengeExpiresAt: &expiry}, http.StatusNoContent)

	if got := b.get("k", nil, http.StatusOK).Headers200.HengeExpiresAt; got == nil || !got.Equal(expiry) {
		t.Errorf("expiry %v, want %v", got, expiry)
	}

	head, err := b.client.HeadKey(t.Context(), b.name, "k", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer head.Body.Close()
	if team := head.Header.Get("Henge-Meta-Team"); team != "a" {
		t.Errorf("metadata %q, want a", team)
	}
}

func TestKeys_Conditions(t *testing.T) {
	b := newBucket(t, "conditions")
	ifAbsent := &PutKeyParams{IfNoneMatch: new("*")}
	etag := b.put("k", "first", ifAbsent, http.StatusCreated).Headers201.ETag
	checkProblem(t, b.put("k", "other", ifAbsent, http.StatusPreconditionFailed).ApplicationproblemJSON412, "precondition_failed")
	b.get("k", &GetKeyParams{IfNoneMatch: etag}, http.StatusNotModified)

	ifUnchanged := &PutKeyParams{IfMatch: etag}
	b.put("k", "second", ifUnchanged, http.StatusNoContent)
	b.put("k", "stale", ifUnchanged, http.StatusPreconditionFailed)
	if value := b.get("k", nil, http.StatusOK).Body; string(value) != "second" {
		t.Errorf("value %q, want second", value)
	}
}

func TestKeys_Siblings(t *testing.T) {
	b := newBucket(t, "siblings")
	concurrent := &PutKeyParams{HengeContext: b.put("k", "base", nil, http.StatusNoContent).Headers204.HengeContext}
	b.put("k", "left", concurrent, http.StatusNoContent)
	b.put("k", "right", concurrent, http.StatusNoContent)

	conflict := b.get("k", nil, http.StatusMultipleChoices)
	if siblings := conflict.JSON300.Siblings; len(siblings) != 2 {
		t.Fatalf("siblings %+v, want 2", siblings)
	}
	b.get("k", &GetKeyParams{Siblings: new(GetKeyParamsSiblings("latest"))}, http.StatusOK)

	b.put("k", "merged", &PutKeyParams{HengeContext: conflict.Headers300.HengeContext}, http.StatusNoContent)
	b.get("k", nil, http.StatusOK)
}

func TestKeys_PagedListing(t *testing.T) {
	b := newBucket(t, "listing")
	want := []string{"a/1", "a/2", "a/3"}
	for _, key := range append([]string{"b/1"}, want...) {
		b.put(key, "v", nil, http.StatusNoContent)
	}

	var keys []string
	params := &ListKeysParams{Prefix: new("a/"), Sorted: new(true), Limit: new(2)}
	for complete := false; !complete; {
		page := check(b.client.ListKeysWithResponse(t.Context(), b.name, params))(t, http.StatusOK)
		records := json.NewDecoder(bytes.NewReader(page.Body))

		var line Line
		for line.Complete == nil {
			line = Line{}
			if err := records.Decode(&line); err != nil {
				t.Fatalf("%v in %s", err, page.Body)
			}
			if line.Key != nil {
				keys = append(keys, *line.Key)
			}
		}
		complete = *line.Complete
		params.Cursor = &line.Cursor
	}

	if !slices.Equal(keys, want) {
		t.Errorf("listed %q, want %q", keys, want)
	}
}

func withToken(secret string) RequestEditorFn {
	return func(_ context.Context, r *http.Request) error {
		r.Header.Set("Authorization", "Bearer "+secret)
		return nil
	}
}

// Errors have a type, including those that any operation can return.
func TestErrors_AreTyped(t *testing.T) {
	b := newBucket(t, "errors")
	checkProblem(t, b.put("k", "v", &PutKeyParams{HengeTTL: new("soon")}, http.StatusBadRequest).ApplicationproblemJSON400, "bad_value")

	otherCluster := &PutKeyParams{HengeCluster: new("other")}
	checkProblem(t, b.put("k", "v", otherCluster, http.StatusMisdirectedRequest).ApplicationproblemJSON4XX, "wrong_cluster")

	// Issue a token that cannot write, and an administrator's token with which to restore anonymous access.
	issue := func(name string, grant Grant) RequestEditorFn {
		issued, err := b.client.PutTokenWithResponse(t.Context(), name, nil, PutTokenJSONRequestBody{Rights: &[]Grant{grant}})
		return withToken(check(issued, err)(t, http.StatusOK).JSON200.Token)
	}
	asReader := issue("reader", Grant{Bucket: &b.name, Can: []any{"read"}})
	asAdmin := issue("operator", Grant{Can: []any{"admin"}})
	setAnonymous := func(rights string) {
		check(b.client.PutSettingsWithResponse(t.Context(), nil, SettingsChange{Anonymous: rights}, asAdmin))(t, http.StatusOK)
	}
	setAnonymous("none")
	defer setAnonymous("default")

	checkProblem(t, b.put("k", "v", nil, http.StatusUnauthorized).ApplicationproblemJSON4XX, "unauthenticated")
	checkProblem(t, b.put("k", "v", nil, http.StatusForbidden, asReader).ApplicationproblemJSON4XX, "forbidden")
}

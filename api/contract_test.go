package api_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/internal/testutil/must"
)

// The OpenAPI document, and the responses in it that the tests have exercised.
var (
	loadContract = sync.OnceValues(servedContract)
	exercised    sync.Map // keyed by operation ID and status
)

// servedContract fetches the OpenAPI document from a server, so that the tests do not depend on the working directory.
func servedContract() (*openapi3.T, error) {
	server, err := api.New(api.Options{Keys: &fakeNode{}, Admin: &fakeNode{}})
	if err != nil {
		return nil, err
	}
	w := httptest.NewRecorder()
	server.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/openapi.yaml", nil))
	return openapi3.NewLoader().LoadFromData(w.Body.Bytes())
}

// TestMain fails a run of all tests unless every documented response was exercised.
func TestMain(m *testing.M) {
	must.RaiseGOGC()
	code := m.Run()
	if only := flag.Lookup("test.run").Value.String(); code == 0 && only == "" {
		for _, resp := range unexercisedResponses() {
			fmt.Fprintln(os.Stderr, "openapi.yaml: no test exercised", resp)
			code = 1
		}
	}
	os.Exit(code)
}

func unexercisedResponses() (responses []string) {
	doc, err := loadContract()
	if err != nil {
		return []string{err.Error()}
	}
	for _, item := range doc.Paths.Map() {
		for method, op := range item.Operations() {
			if method == http.MethodHead {
				continue // compared with GET by TestHead_MatchesGet
			}
			for status := range op.Responses.Map() {
				if _, ok := exercised.Load(op.OperationID + " " + status); !ok {
					responses = append(responses, op.OperationID+" "+status)
				}
			}
		}
	}
	slices.Sort(responses)
	return responses
}

// The document allows exactly the index names that a node accepts.
func TestContract_IndexNames(t *testing.T) {
	h := openNode(t).Handler()
	schema := contractOf(t).Paths.Value("/v1/buckets/{bucket}/indexes/{name}").Parameters.GetByInAndName("path", "name").Schema.Value
	for _, name := range []string{"_a", "-a", ".a", "a~b", "0a._-", strings.Repeat("a", 64), strings.Repeat("a", 65)} {
		r := doRequest(t, h, newRequest(http.MethodPut, "/v1/buckets/default/indexes/"+name, `{"fields":["status"]}`))
		if err := schema.VisitJSON(name); (err == nil) != (r.StatusCode == http.StatusOK) {
			t.Errorf("%q: the node responded with %d, but validation returned %v", name, r.StatusCode, err)
		}
	}
}

func contractOf(t *testing.T) *openapi3.T {
	t.Helper()
	doc, err := loadContract()
	if err != nil {
		t.Fatal(err)
	}
	return doc
}

func TestContract_ValidOpenAPI(t *testing.T) {
	doc := contractOf(t)
	if err := doc.Validate(t.Context()); err != nil {
		t.Error(err)
	}
	if doc.OpenAPI != "3.1.0" {
		t.Errorf("version %s", doc.OpenAPI)
	}
}

// Every operation documents the errors that any path may return, so that they have a type in generated clients.
func TestContract_GlobalErrors(t *testing.T) {
	h := newServer(t, &fakeNode{})
	fillPath := strings.NewReplacer("{bucket}", "b", "{key}", "k", "{name}", "n")
	for path, item := range contractOf(t).Paths.Map() {
		for method := range item.Operations() {
			r := newRequest(method, fillPath.Replace(path), "", "Origin", "https://other.example")
			requireStatus(t, doRequest(t, h, r), http.StatusForbidden)
		}
	}
}

// Every parameter and response header has a type, without which a generated Go client cannot decode a response.
func TestContract_ParametersAndHeadersHaveTypes(t *testing.T) {
	for _, item := range contractOf(t).Paths.Map() {
		for _, op := range item.Operations() {
			schemas := make(map[string]*openapi3.SchemaRef)
			for _, p := range slices.Concat(item.Parameters, op.Parameters) {
				schemas["parameter "+p.Value.Name] = p.Value.Schema
			}
			for status, response := range op.Responses.Map() {
				for name, header := range response.Value.Headers {
					schemas["header "+name+" of response "+status] = header.Value.Schema
				}
			}

			for name, schema := range schemas {
				if len(schema.Value.Type.Slice()) == 0 {
					t.Errorf("%s: the %s has no type", op.OperationID, name)
				}
			}
		}
	}
}

// doRequest serves r and validates the response against the OpenAPI document.
func doRequest(t *testing.T, h http.Handler, r *http.Request) *testResponse {
	t.Helper()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	a := &testResponse{StatusCode: w.Code, Header: w.Header(), body: w.Body.String()}
	checkContract(t, r, a)
	return a
}

// testResponse is a fully read response.
type testResponse struct {
	StatusCode int
	Header     http.Header
	body       string
}

// globalErrors lists the problem codes that any path may return, by status.
var globalErrors = map[int][]string{
	http.StatusForbidden: {"cross_origin", "forbidden"}, http.StatusMisdirectedRequest: {"wrong_cluster"}, http.StatusUnauthorized: {"unauthenticated"},
}

// checkContract validates a response against the OpenAPI document.
func checkContract(t *testing.T, r *http.Request, response *testResponse) {
	t.Helper()
	doc := contractOf(t)
	path := r.URL.EscapedPath()
	template, params := templateOf(path)
	item := doc.Paths.Value(template)
	if r.Method == http.MethodOptions && response.StatusCode != http.StatusMethodNotAllowed {
		return // a CORS preflight, which the document describes only in prose
	}
	if item == nil {
		checkProblemCode(t, r, response, http.StatusNotFound, "no_route")
		return
	}
	if method := r.Header.Get("Henge-Method"); method != "" && r.Method == http.MethodPost && item.Post == nil {
		r = r.Clone(r.Context()) // the document describes it under the method that it stands for
		r.Method = method
	}
	op := item.GetOperation(r.Method)
	if op == nil {
		checkProblemCode(t, r, response, http.StatusMethodNotAllowed, "method_not_allowed")
		return
	}
	status := strconv.Itoa(response.StatusCode)
	if codes := globalErrors[response.StatusCode]; codes != nil {
		checkProblemCode(t, r, response, response.StatusCode, codes...)
		status = "4XX" // any other status must be listed by its number
	}
	documented := op.Responses.Value(status)
	if documented == nil {
		t.Errorf("%s %s: status %s is not documented: %s", r.Method, path, status, response.body)
		return
	}
	exercised.Store(op.OperationID+" "+status, true)
	checkHeaders(t, response, documented.Value)
	input := &openapi3filter.RequestValidationInput{
		Request: r, PathParams: params,
		Route:   &routers.Route{Spec: doc, Path: template, PathItem: item, Method: r.Method, Operation: op},
		Options: &openapi3filter.Options{IncludeResponseStatus: true, ExcludeRequestBody: true, AuthenticationFunc: openapi3filter.NoopAuthenticationFunc},
	}
	if response.StatusCode < http.StatusBadRequest {
		checkRequest(t, r, item, op, input)
	}
	if r.Method == http.MethodHead || response.StatusCode == http.StatusNotModified {
		return
	}
	if lines, ok := strings.CutSuffix(response.body, "\n"); ok && response.Header.Get("Content-Type") == "application/x-ndjson" {
		schema := documented.Value.Content.Get("application/x-ndjson").Schema.Value
		for line := range strings.SplitSeq(lines, "\n") {
			if line != "" {
				checkRecord(t, schema, line)
			}
		}
		return
	}
	output := &openapi3filter.ResponseValidationInput{
		RequestValidationInput: input, Status: response.StatusCode, Header: response.Header, Options: input.Options,
	}
	if err := openapi3filter.ValidateResponse(t.Context(), output.SetBodyBytes([]byte(response.body))); err != nil {
		t.Errorf("%s %s: %v\n%s", r.Method, path, err, response.body)
	}
}

// templateOf returns the OpenAPI template of a path. The library's routers cannot be used, because keys may contain
// slashes.
func templateOf(path string) (template string, params map[string]string) {
	if name, ok := strings.CutPrefix(path, "/v1/tokens/"); ok {
		return "/v1/tokens/{name}", map[string]string{"name": name}
	}
	rest, ok := strings.CutPrefix(path, "/v1/buckets/")
	if !ok {
		return path, nil
	}
	bucket, rest, inside := strings.Cut(rest, "/")
	if !inside {
		return "/v1/buckets/{bucket}", map[string]string{"bucket": bucket}
	}
	verb, key, hasKey := strings.Cut(rest, "/")
	params = map[string]string{"bucket": bucket}
	template = "/v1/buckets/{bucket}/" + verb
	if hasKey {
		name := "key"
		if verb == "indexes" {
			name = "name"
		}
		template += "/{" + name + "}"
		params[name] = key
	}
	return template, params
}

func checkRecord(t *testing.T, schema *openapi3.Schema, line string) {
	t.Helper()
	var record any
	if err := json.Unmarshal([]byte(line), &record); err != nil {
		t.Errorf("record %q: %v", line, err)
		return
	}
	if err := schema.VisitJSON(record, openapi3.EnableJSONSchema2020()); err != nil {
		t.Errorf("record %s: %v", line, err)
	}
}

// checkRequest verifies that a request that the server accepted is valid according to the document.
func checkRequest(t *testing.T, r *http.Request, item *openapi3.PathItem, op *openapi3.Operation, input *openapi3filter.RequestValidationInput) {
	t.Helper()
	if err := openapi3filter.ValidateRequest(t.Context(), input); err != nil {
		t.Errorf("%s %s was accepted, but is not documented: %v", r.Method, r.URL, err)
	}
	for name := range r.URL.Query() {
		if op.Parameters.GetByInAndName("query", name) == nil && item.Parameters.GetByInAndName("query", name) == nil {
			t.Errorf("%s %s: the parameter %s is not documented", r.Method, r.URL, name)
		}
	}
}

// globalHeaders may appear in any response.
var globalHeaders = []string{
	"Content-Type", "Content-Length", "Cache-Control", "X-Content-Type-Options", "Date", "Connection", "Henge-Cluster",
	"Vary", "Access-Control-Allow-Origin", "Access-Control-Expose-Headers", // if --web-host is set
	"Cross-Origin-Resource-Policy", "X-Frame-Options", // for a browser, if the node has no secret
}

func checkHeaders(t *testing.T, response *testResponse, documented *openapi3.Response) {
	t.Helper()
	for name := range response.Header {
		if strings.HasPrefix(name, "Henge-Meta-") {
			name = "Henge-Meta-*"
		}
		known := slices.Contains(globalHeaders, name)
		for header := range documented.Headers {
			known = known || http.CanonicalHeaderKey(header) == http.CanonicalHeaderKey(name)
		}
		if !known {
			t.Errorf("status %d: the header %s is not documented", response.StatusCode, name)
		}
	}
}

func checkProblemCode(t *testing.T, r *http.Request, response *testResponse, status int, codes ...string) {
	t.Helper()
	if got := response.Header.Get("Henge-Problem"); response.StatusCode != status || !slices.Contains(codes, got) {
		t.Errorf("%s %s is not documented: got %d %s, want %d %s", r.Method, r.URL, response.StatusCode, got, status, codes)
	}
	if status == http.StatusMethodNotAllowed && response.Header.Get("Allow") == "" {
		t.Error("405 without Allow")
	}
}

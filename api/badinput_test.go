package api_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
)

// badRequest is a request that must be rejected without any effect.
type badRequest struct {
	request *http.Request
	status  int
	code    string
	field   string
}

func TestBadInput_NamesField(t *testing.T) {
	h := openNode(t).Handler()
	other := requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/buckets/default/keys/other", "v")), 204).Header.Get(wire.Context)
	elsewhere := requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/buckets/elsewhere/keys/k", "v")), 204).Header.Get(wire.Context)
	for _, table := range []map[string]badRequest{badNames(), badParams(), badHeaders(other, elsewhere), badBodies()} {
		for name, tc := range table {
			t.Run(name, func(t *testing.T) {
				method := tc.request.Method
				p := decodeProblem(t, requireStatus(t, doRequest(t, h, tc.request), tc.status))
				if p.Code != tc.code || p.Field != tc.field || p.Outcome != "none" || p.Retryable {
					t.Errorf("code %q, field %q, outcome %q, retryable %v; want %q, %q, none, false: %s", p.Code, p.Field, p.Outcome, p.Retryable, tc.code, tc.field, p.Detail)
				}
				if method == "PUT" || method == "DELETE" {
					requireStatus(t, doRequest(t, h, newRequest("GET", key, "")), 404)
				}
			})
		}
	}
	list := requireStatus(t, doRequest(t, h, newRequest("GET", "/v1/buckets/default/keys", "")), 200).body
	if lines := strings.Split(strings.TrimSpace(list), "\n"); len(lines) != 2 {
		t.Errorf("something was stored: %s", list)
	}
}

func badNames() map[string]badRequest {
	put := func(path string) *http.Request { return newRequest("PUT", path, "v") }
	return map[string]badRequest{
		"empty key":                             {put("/v1/buckets/default/keys/"), 400, "bad_key", "key"},
		"key of 1025 bytes":                     {put(key + strings.Repeat("x", 1024)), 400, "bad_key", "key"},
		"key is a dot":                          {put("/v1/buckets/default/keys/."), 400, "bad_key", "key"},
		"key is two dots":                       {put("/v1/buckets/default/keys/.."), 400, "bad_key", "key"},
		"escaped dot":                           {put("/v1/buckets/default/keys/%2e"), 400, "bad_key", "key"},
		"partly escaped dots":                   {put("/v1/buckets/default/keys/.%2E"), 400, "bad_key", "key"},
		"dots between slashes":                  {put("/v1/buckets/default/keys/a/../k"), 400, "bad_key", "key"},
		"bucket is two dots":                    {put("/v1/buckets/../keys/k"), 400, "bad_bucket", "bucket"},
		"empty bucket":                          {put("/v1/buckets//keys/k"), 400, "bad_bucket", "bucket"},
		"bucket of 65 bytes":                    {put("/v1/buckets/" + strings.Repeat("b", 65) + "/keys/k"), 400, "bad_bucket", "bucket"},
		"uppercase bucket":                      {put("/v1/buckets/B/keys/k"), 400, "bad_bucket", "bucket"},
		"bucket with leading dot":               {put("/v1/buckets/.b/keys/k"), 400, "bad_bucket", "bucket"},
		"bucket with slash":                     {put("/v1/buckets/a%2Fb/keys/k"), 400, "bad_bucket", "bucket"},
		"bucket with zero byte":                 {put("/v1/buckets/a%00/keys/k"), 400, "bad_bucket", "bucket"},
		"bucket with slash and unescaped quote": {put("/v1/buckets/b%2Fkeys%2Fx\"/keys/k"), 400, "bad_bucket", "bucket"},
		"get of empty key":                      {newRequest("GET", "/v1/buckets/default/keys/", ""), 400, "bad_key", "key"},
		"delete of empty key":                   {newRequest("DELETE", "/v1/buckets/default/keys/", ""), 400, "bad_key", "key"},
		"explain of empty key":                  {newRequest("GET", "/v1/buckets/default/explain/", ""), 400, "bad_key", "key"},
		"listing of uppercase bucket":           {newRequest("GET", "/v1/buckets/B/keys", ""), 400, "bad_bucket", "bucket"},
		"unknown path":                          {newRequest("GET", "/v1/keys", ""), 404, "no_route", "path"},
		"unknown path below a bucket":           {newRequest("PUT", "/v1/buckets/default/key/k", "v"), 404, "no_route", "path"},
		"unsupported method":                    {newRequest("TRACE", key, "v"), 405, "method_not_allowed", "method"},
		"post to a key":                         {newRequest("POST", key, "v"), 405, "method_not_allowed", "method"},
		"put to a listing":                      {newRequest("PUT", "/v1/buckets/default/keys", "v"), 405, "method_not_allowed", "method"},
	}
}

func badParams() map[string]badRequest {
	put := func(query string) *http.Request { return newRequest("PUT", key+"?"+query, "v") }
	get := func(query string) *http.Request { return newRequest("GET", key+"?"+query, "") }
	list := func(query string) *http.Request { return newRequest("GET", "/v1/buckets/default/keys?"+query, "") }
	const code = "bad_knob"
	return map[string]badRequest{
		"zero w":                              {put("w=0"), 400, code, "w"},
		"negative w":                          {put("w=-1"), 400, code, "w"},
		"w above the replica count":           {put("w=2"), 400, code, "w"},
		"w above the replica count on delete": {newRequest("DELETE", key+"?w=2", ""), 400, code, "w"},
		"w above any replica count":           {put("w=65"), 400, code, "w"},
		"w overflows":                         {put("w=99999999999999999999"), 400, code, "w"},
		"r above the replica count":           {get("r=2"), 400, code, "r"},
		"non-numeric r":                       {get("r=banana"), 400, code, "r"},
		"empty r":                             {get("r="), 400, code, "r"},
		"r twice":                             {get("r=1&r=1"), 400, code, "r"},
		"r on put":                            {put("r=1"), 400, code, "r"},
		"w on get":                            {get("w=1"), 400, code, "w"},
		"sync on get":                         {get("sync=true"), 400, code, "sync"},
		"unknown siblings value":              {get("siblings=newest"), 400, code, "siblings"},
		"unknown siblings value on put":       {put("siblings=newest"), 400, code, "siblings"},
		"both sibling and siblings":           {get("siblings=latest&sibling=x"), 400, code, "siblings"},
		"unknown parameter":                   {put("banana=1"), 400, code, "banana"},
		"uppercase parameter":                 {put("W=1"), 400, code, "W"},
		"invalid escape in value":             {put("w=%zz"), 400, code, "w"},
		"invalid escape in name":              {put("%zz=1"), 400, code, "%zz"},
		"non-boolean strict":                  {put("strict=yes"), 400, code, "strict"},
		"sync without a value":                {put("sync"), 400, code, "sync"},
		"zero timeout":                        {put("timeout=0"), 400, code, "timeout"},
		"timeout below a millisecond":         {put("timeout=1us"), 400, code, "timeout"},
		"timeout above a minute":              {put("timeout=61s"), 400, code, "timeout"},
		"negative timeout":                    {put("timeout=-1s"), 400, code, "timeout"},
		"timeout overflows":                   {put("timeout=9999999999999999h"), 400, code, "timeout"},
		"empty sibling":                       {get("sibling="), 400, code, "sibling"},
		"zero limit":                          {list("limit=0"), 400, code, "limit"},
		"non-numeric limit":                   {list("limit=many"), 400, code, "limit"},
		"limit overflows":                     {list("limit=9999999999"), 400, code, "limit"},
		"invalid cursor":                      {list("cursor=!!"), 400, code, "cursor"},
		"r above the replica count on scan":   {list("r=2"), 400, code, "r"},
		"non-boolean values":                  {list("values=1"), 400, code, "values"},
		"parameter on explain":                {newRequest("GET", "/v1/buckets/default/explain/k?r=1", ""), 400, code, "r"},
		"parameter on status":                 {newRequest("GET", "/v1/cluster?x=1", ""), 400, code, "x"},
		"parameter on layout":                 {newRequest("GET", "/v1/cluster/layout?x=1", ""), 400, code, "x"},
		"semicolon as separator":              {put("w=1;strict=true"), 400, code, "w"},
		"r on delete":                         {newRequest("DELETE", key+"?r=1", ""), 400, code, "r"},
		"limit on head":                       {newRequest("HEAD", key+"?limit=1", ""), 400, code, "limit"},
	}
}

func badHeaders(other, elsewhere string) map[string]badRequest {
	put := func(headers ...string) *http.Request { return newRequest("PUT", key, "v", headers...) }
	return map[string]badRequest{
		"context is not base64":             {put(wire.Context, "!!"), 400, "bad_context", wire.Context},
		"truncated context":                 {put(wire.Context, other[:len(other)-4]), 400, "bad_context", wire.Context},
		"corrupt context":                   {put(wire.Context, "A"+corruptToken(other[1:])), 400, "bad_context", wire.Context},
		"context of another key":            {put(wire.Context, other), 400, "bad_context", wire.Context},
		"context of another bucket":         {put(wire.Context, elsewhere), 400, "bad_context", wire.Context},
		"context of another key on delete":  {newRequest("DELETE", key, "", wire.Context, other), 400, "bad_context", wire.Context},
		"empty context":                     {put(wire.Context, ""), 400, "bad_value", wire.Context},
		"two contexts":                      {put(wire.Context, other, wire.Context, other), 400, "bad_value", wire.Context},
		"misspelled context header":         {put("Henge-Contxt", other), 400, "bad_value", "Henge-Contxt"},
		"TTL without a unit":                {put("Henge-TTL", "60"), 400, "bad_value", "Henge-Ttl"},
		"zero TTL":                          {put("Henge-TTL", "0s"), 400, "bad_value", "Henge-Ttl"},
		"TTL under a second":                {put("Henge-TTL", "999ms"), 400, "bad_value", "Henge-Ttl"},
		"negative TTL":                      {put("Henge-TTL", "-1ns"), 400, "bad_value", "Henge-Ttl"},
		"TTL over a hundred years":          {put("Henge-TTL", "876001h"), 400, "bad_value", "Henge-Ttl"},
		"TTL overflows":                     {put("Henge-TTL", "9999999999h"), 400, "bad_value", "Henge-Ttl"},
		"two TTLs":                          {put("Henge-TTL", "60s", "Henge-TTL", "60s"), 400, "bad_value", "Henge-Ttl"},
		"both TTL and expiry time":          {put("Henge-TTL", "60s", "Henge-Expires-At", "2999-01-02T15:04:05Z"), 400, "bad_value", "Henge-Ttl"},
		"expiry time is not RFC 3339":       {put("Henge-Expires-At", "Fri, 02 Jan 2999 15:04:05 GMT"), 400, "bad_value", "Henge-Expires-At"},
		"expiry time in the past":           {put("Henge-Expires-At", "2006-01-02T15:04:05Z"), 400, "bad_value", "Henge-Expires-At"},
		"zero expiry time":                  {put("Henge-Expires-At", "0001-01-01T00:00:00Z"), 400, "bad_value", "Henge-Expires-At"},
		"expiry time too far ahead":         {put("Henge-Expires-At", "2999-01-02T15:04:05Z"), 400, "bad_value", "Henge-Expires-At"},
		"TTL on delete":                     {newRequest("DELETE", key, "", "Henge-TTL", "60s"), 400, "bad_value", "body"},
		"content encoding":                  {put("Content-Encoding", "gzip"), 415, "unsupported_encoding", "Content-Encoding"},
		"content range":                     {put("Content-Range", "bytes 0-1/2"), 400, "bad_value", "Content-Range"},
		"content type of 256 bytes":         {put("Content-Type", strings.Repeat("x", 256)), 400, "bad_value", "Content-Type"},
		"two content types":                 {put("Content-Type", "a/b", "Content-Type", "c/d"), 400, "bad_value", "Content-Type"},
		"metadata over 8 KiB":               {put("Henge-Meta-A", strings.Repeat("x", 8192)), 400, "bad_value", "Henge-Meta-*"},
		"metadata is not UTF-8":             {put("Henge-Meta-A", "\xff"), 400, "bad_value", "Henge-Meta-*"},
		"metadata without a name":           {put("Henge-Meta-", "v"), 400, "bad_value", "Henge-Meta-*"},
		"malformed encoded metadata":        {put(wire.Meta, "a_b=%zz"), 400, "bad_value", wire.Meta},
		"encoded metadata twice":            {put(wire.Meta, "a_b=1", wire.Meta, "a_b=1"), 400, "bad_value", wire.Meta},
		"metadata with a space in its name": {put(wire.Meta, "a b=1"), 400, "bad_value", "Henge-Meta-*"},
		"encoded metadata on delete":        {newRequest("DELETE", key, "", wire.Meta, "a_b=1"), 400, "bad_value", "body"},
		"metadata on delete":                {newRequest("DELETE", key, "", "Henge-Meta-A", "v"), 400, "bad_value", "body"},
		"empty idempotency key":             {put(wire.Idempotency, ""), 400, "bad_value", wire.Idempotency},
		"idempotency key of 129 bytes":      {put(wire.Idempotency, strings.Repeat("x", 129)), 400, "bad_value", wire.Idempotency},
		"unquoted tag":                      {put("If-Match", "a"), 400, "bad_value", "If-Match"},
		"unquoted tag in a list":            {put("If-None-Match", `"a", b`), 400, "bad_value", "If-None-Match"},
		"unterminated tag":                  {put("If-Match", `"a, "b"`), 400, "bad_value", "If-Match"},
		"empty condition":                   {put("If-None-Match", ""), 400, "bad_value", "If-None-Match"},
		"condition with only commas":        {newRequest("DELETE", key, "", "If-Match", " , "), 400, "bad_value", "If-Match"},
		"wildcard together with a tag":      {put("If-Match", `*`, "If-Match", `"a"`), 400, "bad_value", "If-Match"},
	}
}

func badBodies() map[string]badRequest {
	large := strings.Repeat("x", 17<<20)
	chunked := newRequest("PUT", key, large)
	chunked.ContentLength = -1
	cut := newRequest("PUT", key, "short")
	cut.ContentLength = 6
	return map[string]badRequest{
		"value over the limit":          {newRequest("PUT", key, large), 413, "too_large", "body"},
		"chunked value over the limit":  {chunked, 413, "too_large", "body"},
		"truncated body":                {cut, 400, "bad_value", "body"},
		"delete with a body":            {newRequest("DELETE", key, "v"), 400, "bad_value", "body"},
		"value one byte over the limit": {newRequest("PUT", key, large[:16<<20+1]), 413, "too_large", "body"},
	}
}

// corruptToken changes one character of a token.
func corruptToken(token string) string {
	b := []byte(token)
	if b[8]++; b[8] > 'z' {
		b[8] = 'A'
	}
	return string(b)
}

func TestPut_AtLimits(t *testing.T) {
	must.SkipUnlessLong(t)
	h := openNode(t).Handler()
	longest := strings.Repeat("x", 16<<20)
	chunked := newRequest("PUT", key, longest)
	chunked.ContentLength = -1
	for name, r := range map[string]*http.Request{
		"value of 16 MiB":              newRequest("PUT", key, longest),
		"chunked value of 16 MiB":      chunked,
		"empty value":                  newRequest("PUT", key, ""),
		"metadata of 8 KiB":            newRequest("PUT", key, "v", "Henge-Meta-A", strings.Repeat("x", 8191)),
		"idempotency key of 128 bytes": newRequest("PUT", key, "v", wire.Idempotency, strings.Repeat("x", 128)),
		"bucket of 64 bytes":           newRequest("PUT", "/v1/buckets/"+strings.Repeat("b", 64)+"/keys/k", "v"),
		"identity encoding":            newRequest("PUT", key, "v", "Content-Encoding", "identity"),
		"all put parameters":           newRequest("PUT", key+"?w=1&strict=true&sync=false&timeout=1500", "v"),
		"named replica count":          newRequest("PUT", key+"?w=all&timeout=1m", "v"),
		"empty query parameters":       newRequest("PUT", key+"?&w=one&", "v"),
	} {
		t.Run(name, func(t *testing.T) {
			if !r.URL.Query().Has("timeout") { // 16 MiB can take long on a busy machine
				r.URL.RawQuery += "&timeout=20s"
			}
			requireStatus(t, doRequest(t, h, r), 204)
			requireStatus(t, doRequest(t, h, newRequest("GET", r.URL.Path+"?r=one&strict=false&timeout=20s", "")), 200)
		})
	}
}

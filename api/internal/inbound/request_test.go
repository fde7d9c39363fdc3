package inbound

import "testing"

// Callers read the URL without a check, so a request without a target must have one too.
func TestRequest_HTTPHasURL(t *testing.T) {
	for target, want := range map[string]string{"/v1/kv/b/a%2Fb?r=1": "/v1/kv/b/a%2Fb", "": ""} {
		r := Request{Context: t.Context(), RequestURI: target}
		if got := r.HTTP().URL.EscapedPath(); got != want {
			t.Errorf("the path of target %q is %q, want %q", target, got, want)
		}
	}
}

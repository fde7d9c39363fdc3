//go:build linux && long

package clients

import (
	"net/http"
	"net/http/httptest"
	"testing"
)

// No client follows a redirect, which could repeat its token without TLS.
func TestRedirect_IsNotFollowed(t *testing.T) {
	forEachLanguage(t, func(t *testing.T, language string) {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path == "/elsewhere" {
				t.Errorf("the client has followed a redirect with %s", r.Method)
				return
			}
			http.Redirect(w, r, "/elsewhere", http.StatusTemporaryRedirect)
		}))
		t.Cleanup(server.Close)

		d := startDriver(t, language, config{URLs: []string{server.URL}, Token: "token", TimeoutMillis: 1000})
		for _, op := range []string{"get", "put"} {
			if r := d(newCommand(op, "b", "k", "v")); r.Error == "" {
				t.Errorf("a redirected %s succeeded", op)
			}
		}
	})
}

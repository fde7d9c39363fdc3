package wire_test

import (
	"strings"
	"testing"

	"github.com/hengedb/henge/api/wire"
)

// A token leaves the machine in the clear only after an explicit "http://", and a CA makes https the default everywhere.
func TestSchemePolicy_Defaults(t *testing.T) {
	for name, tc := range map[string]struct {
		seeds              string
		hasRoots, hasToken bool
		urls               string
		local, remote      string // the schemes of members
	}{
		"no credentials":       {"db:1 127.0.0.1:1", false, false, "http://db:1 http://127.0.0.1:1", "http", "http"},
		"CA":                   {"db:1 127.0.0.1:1", true, false, "https://db:1 https://127.0.0.1:1", "https", "https"},
		"token":                {"10.0.0.1:1", false, true, "https://10.0.0.1:1", "https", "https"},
		"token on loopback":    {"LocalHost:1 [::1]:1 0.0.0.0:1", false, true, "http://LocalHost:1 http://[::1]:1 http://0.0.0.0:1", "http", "https"},
		"similar to loopback":  {"localhost.example:1 127.0.0.1.example:1", false, true, "https://localhost.example:1 https://127.0.0.1.example:1", "https", "https"},
		"explicit http":        {"HTTP://db:1", true, true, "HTTP://db:1", "http", "http"},
		"http before https":    {"http://a:1 HTTPS://b:1", false, true, "http://a:1 HTTPS://b:1", "https", "https"},
		"http and a bare seed": {"http://a:1 b:1", false, true, "http://a:1 https://b:1", "https", "https"},
	} {
		p := wire.SchemePolicy{Seeds: strings.Fields(tc.seeds), HasRoots: tc.hasRoots, HasToken: tc.hasToken}
		if got := strings.Join(p.SeedURLs(), " "); got != tc.urls {
			t.Errorf("%s: the seeds are %s, want %s", name, got, tc.urls)
		}
		if local, remote := p.MemberScheme("127.0.0.1:2"), p.MemberScheme("10.0.0.2:2"); local != tc.local || remote != tc.remote {
			t.Errorf("%s: members get %s on loopback and %s elsewhere, want %s and %s", name, local, remote, tc.local, tc.remote)
		}
	}
}

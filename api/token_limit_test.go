package api_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
)

// clockedNode is a fakeNode with a fixed cluster time.
type clockedNode struct {
	*fakeNode
	now time.Time
}

func (n clockedNode) Now() time.Time { return n.now }

// At the limit, a created or imported token replaces the one that expired first, and never one with a valid secret.
func TestToken_Limit(t *testing.T) {
	now := time.Now().Add(-time.Hour) // the node's own clock is ahead of the cluster time
	in := func(d time.Duration) int64 { return now.Add(d).UnixMilli() }
	admin, root := newToken("root", access.Admin)
	_, added := newToken("added", access.Read)

	for name, tc := range map[string]struct {
		a, b    ring.Token
		removed string
	}{
		"both have expired":            {ring.Token{Expires: in(-time.Minute)}, ring.Token{Expires: in(-time.Hour)}, "b"},
		"one never expires":            {ring.Token{}, ring.Token{Expires: in(0)}, "b"},
		"only a previous secret ended": {ring.Token{FormerExpires: in(-time.Hour)}, ring.Token{}, ""},
		"a previous secret is valid":   {ring.Token{Expires: in(-time.Hour), FormerExpires: in(time.Hour)}, ring.Token{}, ""},
		"expired only by this clock":   {ring.Token{Expires: in(time.Minute)}, ring.Token{}, ""},
	} {
		for _, how := range []string{"create", "import"} {
			t.Run(name+"/"+how, func(t *testing.T) {
				tc.a.Name, tc.b.Name = "a", "b"
				tokens := ring.Tokens{tc.a, tc.b}
				for i := range ring.MaxTokens - 3 {
					tokens = append(tokens, ring.Token{Name: fmt.Sprintf("c%03d", i)})
				}
				for i := range tokens {
					_, tokens[i].Hash = access.NewSecret()
				}
				tokens = append(tokens, root)

				node := restrictedNode()
				node.settings.Tokens = &tokens
				h := must.Get(api.New(api.Options{Keys: clockedNode{node, now}, Admin: node}))(t)
				put := func(name string, status int) *testResponse {
					const body = `{"rights":[{"can":["metrics"]}]}`
					return requireStatus(t, doRequest(t, h, newRequest("PUT", "/v1/tokens/"+name, body, "Authorization", admin)), status)
				}

				put("c000", 200) // a rotation needs no room
				status := 200
				if tc.removed == "" {
					status = 400
				}
				var response *testResponse
				if how == "create" {
					response = put(added.Name, status)
				} else {
					response = importToken(t, h, admin, wire.TokenRecordOf(added), status)
				}
				if status == 400 && !strings.Contains(response.body, "limit of 1000 tokens and none has expired") {
					t.Errorf("rejected with %s", response.body)
				}

				var removed []string
				for _, token := range tokens {
					if _, exists := node.settings.Token(token.Name); !exists {
						removed = append(removed, token.Name)
					}
				}
				if !slices.Equal(removed, strings.Fields(tc.removed)) || len(node.settings.Tokens.All()) != ring.MaxTokens {
					t.Errorf("removed %q, want %q; %d tokens remain", removed, tc.removed, len(node.settings.Tokens.All()))
				}
			})
		}
	}
}

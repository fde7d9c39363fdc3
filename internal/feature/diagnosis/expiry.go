package diagnosis

import (
	"fmt"
	"slices"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

// maxReportedTokens limits the expiring tokens that the verdict names.
const maxReportedTokens = 5

// adviseExpiries names the certificates and tokens that expire soon, the earliest tokens first.
func (vb *verdictBuilder) adviseExpiries() {
	certificates := GroupByMessage(vb.Nodes, func(s *request.Status) (found []string) {
		for _, e := range s.Expiring {
			if e.Kind == request.ExpiryCertificate {
				found = append(found, "the TLS certificate "+e.Name+" "+vb.describeExpiry(e))
			}
		}
		return found
	})
	for _, text := range certificates {
		vb.addTodo("", "%s. Replace the files of --tls-cert and --tls-key: nodes reload them within 10 seconds.", text)
	}

	tokens := slices.DeleteFunc(slices.Clone(vb.local.Expiring), func(e request.Expiry) bool { return e.Kind != request.ExpiryToken })
	slices.SortStableFunc(tokens, func(a, b request.Expiry) int { return a.At.Compare(b.At) })
	for _, e := range tokens[:min(len(tokens), maxReportedTokens)] {
		vb.addTodo(humanize.ShellCommand("henge", "token", "rotate", e.Name, "--ttl", "90d", "--overlap", "14d"),
			"Token %s %s. Revoke it if it is no longer needed. Otherwise rotate it, and give its clients the new secret:", e.Name, vb.describeExpiry(e))
	}
	if n := len(tokens) - maxReportedTokens; n > 0 {
		vb.addTodo("henge token list", "%s within two weeks:", humanize.Plural(n, "One more token expires", fmt.Sprintf("%d more tokens expire", n)))
	}
}

func (vb *verdictBuilder) describeExpiry(e request.Expiry) string {
	at := e.At.In(vb.Now.Location()).Format("2006-01-02 15:04")
	if !e.At.After(vb.Now) {
		return "expired on " + at
	}
	return fmt.Sprintf("expires in %s, on %s", humanize.ApproxDuration(e.At.Sub(vb.Now)), at)
}

package backup

import (
	"slices"
	"testing"

	"github.com/hengedb/henge/api/wire"
)

// For every pair of settings, the suggestion is the stricter of the two in each respect, and there is a warning exactly
// if the backup's allow more in some respect.
func TestLimitAccess_EveryPair(t *testing.T) {
	order := []string{"none", "metrics", "read", "all"}
	rights := func(s wire.Settings) int {
		if s.Anonymous != "default" {
			return slices.Index(order, s.Anonymous)
		}
		if s.PlainPeers {
			return len(order) - 1
		}
		return 0
	}

	var all []wire.Settings
	for _, anonymous := range append([]string{"default"}, order...) {
		all = append(all, wire.Settings{Anonymous: anonymous}, wire.Settings{Anonymous: anonymous, PlainPeers: true})
	}

	for _, live := range all {
		for _, backedUp := range all {
			// A command without the setting anonymous keeps the rights, even if it changes plain_peers.
			got := limitAccess(live, backedUp)
			gotRights := rights(live)
			if got.Anonymous != live.Anonymous {
				gotRights = rights(got)
			}
			if gotRights != min(rights(live), rights(backedUp)) || got.PlainPeers != (live.PlainPeers && backedUp.PlainPeers) {
				t.Errorf("live %s/%t, backup %s/%t: suggested %s/%t", live.Anonymous, live.PlainPeers, backedUp.Anonymous, backedUp.PlainPeers, got.Anonymous, got.PlainPeers)
			}

			isWider := rights(backedUp) > rights(live) || backedUp.PlainPeers && !live.PlainPeers
			if warning := DescribeWiderAccess(live, backedUp); (warning != "") != isWider {
				t.Errorf("live %s/%t, backup %s/%t: got the warning %q", live.Anonymous, live.PlainPeers, backedUp.Anonymous, backedUp.PlainPeers, warning)
			}
		}
	}
}

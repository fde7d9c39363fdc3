package backup

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// AnonymousRights returns the setting anonymous, with its default resolved.
func AnonymousRights(s wire.Settings) string {
	if s.Anonymous == request.Default.String() {
		s.Anonymous = ""
	}
	return (&ring.Settings{Anonymous: s.Anonymous, Secured: !s.PlainPeers}).AnonymousRights()
}

// anonymousRank orders settings by what a client without a token may do, the strictest first. A value of a later release
// may allow anything, so it counts like ring.AnonymousAll.
func anonymousRank(s wire.Settings) int {
	limited := []string{ring.AnonymousNone, ring.AnonymousMetrics, ring.AnonymousRead}
	if rank := slices.Index(limited, AnonymousRights(s)); rank >= 0 {
		return rank
	}
	return len(limited)
}

// DescribeWiderAccess says what the second settings allow that the first do not, or returns "" if they allow no more.
func DescribeWiderAccess(from, to wire.Settings) string {
	var wider []string
	if to.PlainPeers && !from.PlainPeers {
		wider = append(wider, "nodes and clients without the secret can connect (plain_peers is on)")
	}
	if anonymousRank(to) > anonymousRank(from) {
		wider = append(wider, fmt.Sprintf("clients without a token have more rights (anonymous is %s instead of %s)", AnonymousRights(to), AnonymousRights(from)))
	}
	return strings.Join(wider, ", and ")
}

// limitAccess returns wanted, with each setting for access replaced by that of live unless it is stricter. Stricter
// anonymous rights are explicit, because "default" depends on plain_peers, which may have been replaced.
func limitAccess(live, wanted wire.Settings) wire.Settings {
	if anonymousRank(wanted) < anonymousRank(live) {
		wanted.Anonymous = AnonymousRights(wanted)
	} else {
		wanted.Anonymous = live.Anonymous
	}
	wanted.PlainPeers = wanted.PlainPeers && live.PlainPeers
	return wanted
}

package checker

import (
	"fmt"
	"strings"
	"testing"

	"github.com/hengedb/henge/jepsen/history"
)

func TestLinearizable_Verdicts(t *testing.T) {
	var manyUnknown strings.Builder
	for i := range 40 {
		fmt.Fprintf(&manyUnknown, "put u%d info\nupdate key=counter info\n", i)
	}

	checkAll := func(h history.History) Result {
		for i := range h {
			h[i].Linearizable = true
		}
		return Linearizable(h)
	}
	runCases(t, checkAll, map[string]struct {
		script string
		want   Verdict
	}{
		"sequential":                    {"put a\n get a\n put b tagged saw=a\n get b\n delete d\n get", Valid},
		"stale read":                    {"put a\n put b\n get a", Invalid},
		"siblings":                      {"put a\n put b info\n get a,b", Invalid},
		"unknown write appears late":    {"put a\n put b info\n get a\n get b", Valid},
		"unknown write disappears":      {"put a\n put b info\n get b\n get a", Invalid},
		"unknown write applied twice":   {"put a info\n get a\n put b\n get a", Invalid},
		"rejected write appears":        {"put a fail err=quorum\n get a", Invalid},
		"two winners":                   {"put a\n put b tagged saw=a\n put c tagged saw=a", Invalid},
		"true condition fails":          {"put a\n put b tagged saw=a fail err=precondition_failed", Invalid},
		"condition observes unknown":    {"put a\n put b info\n put c tagged saw=a fail err=precondition_failed\n get b", Valid},
		"observed write disappears":     {"put a\n put b info\n put c tagged saw=a fail err=precondition_failed\n get a", Invalid},
		"expires":                       {"put a expires=18\n get a\n get\n put b tagged", Valid},
		"expires early":                 {"put a expires=100\n get", Invalid},
		"expires late":                  {"put a expires=10\n get a\n get a", Invalid},
		"expired value returns":         {"put a expires=15 info\n get a\n get\n get a", Invalid},
		"renewed":                       {"put a expires=18\n renew expires=100\n get a\n get a", Valid},
		"kept alive by unknown renewal": {"put a expires=18\n renew expires=100 info\n get key=other\n renew expires=200", Valid},
		"renewed after expiry":          {"put a expires=18\n get key=other\n get key=other\n renew expires=200", Invalid},
		"renewal lost":                  {"put a expires=18\n renew expires=100\n get", Invalid},
		"renewal misses the value":      {"put a\n renew expires=100 fail err=not_found", Invalid},
		"counter":                       {"update shows=1\n update info\n update info\n update shows=3\n get 4", Valid},
		"increment lost":                {"update shows=1\n update shows=1", Invalid},
		"increment applied twice":       {"update info\n update shows=3", Invalid},
		"many unknown, one applied":     {manyUnknown.String() + "get u20\n get u20\n get 7 key=counter", Valid},
		"many unknown, one repeated":    {manyUnknown.String() + "get u20\n get u3\n get u20", Invalid},
	})
}

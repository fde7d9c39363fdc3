package main

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
)

// FuzzFlagParsers offers the same text to the parsers of quotas, grants, document edits and settings. Each must either
// reject it or lose none of it.
func FuzzFlagParsers(f *testing.F) {
	for _, seed := range []string{"1.5GiB", "0.001", "none", "carts=read,write", "a/b=1", "a=1h", "timeout_ms=2s", "timeout_ms=500us", "timeout_ms=null", "w=one", "auto_join=off"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		var b bucketFlags
		if err := b.parseQuota(text); err == nil && (b.quota < 0 || b.quota == 0 && len(text) < 300 && strings.ContainsAny(text, "123456789")) {
			t.Errorf("quota of %d bytes", b.quota)
		}
		if grants, err := (&grantFlags{grants: []string{text}}).parseGrants(); err == nil && grants[0].Bucket+"="+strings.Join(grants[0].Can, ",") != text {
			t.Errorf("grants %+v", grants)
		}
		one := []string{text}
		for _, name := range []string{"set", "inc", "add", "remove", "expire"} {
			flags := &mergeFlags{edits: []editArgument{{name, text}}}
			if edits, err := flags.parseEdits(); err == nil && len(edits) != 1 {
				t.Errorf("edits %+v", edits)
			}
		}
		if change, err := parseSettings(one); err == nil {
			checkSettingsChange(t, text, change)
		}
	})
}

// An accepted argument changes exactly its own setting, and resets it to the default only on request.
func checkSettingsChange(t *testing.T, arg string, change client.SettingsChange) {
	var fields map[string]any
	must.Do(t, json.Unmarshal(must.Get(json.Marshal(change))(t), &fields))
	name, value, _ := strings.Cut(arg, "=")
	if len(fields) != 1 || fields[name] == nil || fields[name] == 0.0 && strings.ContainsAny(value, "123456789") {
		t.Errorf("change %v", fields)
	}
}

package redis

import (
	"strings"
	"testing"
)

// The expected results are those of Redis 7.0.
func TestMatchGlob_RedisRules(t *testing.T) {
	for _, tc := range []struct{ pattern, match, mismatch string }{
		{"a*", "a/b", "ba"},
		{"*ab*c", "aabxc", "aabx"},
		{"??", "é", "a"},
		{"/", "/", "\x00"},
		{"[c-a]", "b", "d"},
		{"[^a-c]", "d", "b"},
		{"[-a]", "-", "b"},
		{"[a-]", "^", "-"},
		{"[ab", "b", "["},
		{`[\]]x`, "]x", `\x`},
		{`\*`, "*", "a"},
		{`a\`, `a\`, "a"},
		{strings.Repeat("a*", 100) + "b", strings.Repeat("a", 1000) + "b", strings.Repeat("a", 1000)}, // exponential with full backtracking
	} {
		if !matchGlob(tc.pattern, tc.match) || matchGlob(tc.pattern, tc.mismatch) {
			t.Errorf("%.40q must match %.40q, and not %.40q", tc.pattern, tc.match, tc.mismatch)
		}
	}
}

// Backtracking to the last star gives the same result as trying every split of the key.
func FuzzMatchGlob(f *testing.F) {
	f.Add("*a*[b-d]?", "xaacb")
	f.Add(`[^\]*\`, "**")
	f.Fuzz(func(t *testing.T, pattern, key string) {
		if len(pattern)*len(key) > 1<<16 {
			return
		}
		matched := make([]bool, len(key)+1) // the prefixes of key that the pattern so far matches
		matched[0] = true
		for rest := pattern; rest != ""; {
			next := make([]bool, len(matched))
			for i := range next {
				if rest[0] == '*' {
					next[i] = matched[i] || i > 0 && next[i-1]
				} else if i > 0 && matched[i-1] {
					_, next[i] = matchByte(rest, key[i-1])
				}
			}
			matched = next
			rest, _ = matchByte(rest, 0)
		}
		if got := matchGlob(pattern, key); got != matched[len(key)] {
			t.Errorf("matchGlob(%q, %q) = %t", pattern, key, got)
		}
	})
}

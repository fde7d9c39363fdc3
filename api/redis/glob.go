package redis

import "strings"

// maxPatternLen bounds the cost of matchGlob. It allows for escaping every byte of the longest key, twice over.
const maxPatternLen = 4096

// matchGlob reports whether key matches a Redis glob pattern. Patterns match bytes, not characters, and none is
// malformed. It backtracks only to the last star, so its cost is at most the product of the two lengths.
func matchGlob(pattern, key string) bool {
	starPattern, starKey := "", "" // what follows the last star, and the part of the key that it has not consumed
	for key != "" {
		if rest, isStar := strings.CutPrefix(pattern, "*"); isStar {
			pattern = rest
			starPattern = rest
			starKey = key
		} else if rest, matches := matchByte(pattern, key[0]); matches {
			pattern, key = rest, key[1:]
		} else if starKey != "" {
			starKey = starKey[1:]
			pattern, key = starPattern, starKey
		} else {
			return false
		}
	}
	return strings.Trim(pattern, "*") == ""
}

// matchByte matches c against the first element of a pattern, and returns the rest of the pattern. As in Redis, a
// class may be unterminated, and a range may be reversed or end in a bracket: [_-] is an unterminated range.
func matchByte(pattern string, c byte) (rest string, matches bool) {
	switch {
	case pattern == "":
		return "", false
	case pattern[0] == '\\' && len(pattern) > 1:
		return pattern[2:], pattern[1] == c
	case pattern[0] != '[':
		return pattern[1:], pattern[0] == c || pattern[0] == '?'
	}
	rest, negated := strings.CutPrefix(pattern[1:], "^")
	for rest != "" && rest[0] != ']' {
		from := rest[0]
		to := rest[0]
		size := 1
		if from == '\\' && len(rest) > 1 {
			from = rest[1]
			to = rest[1]
			size = 2
		} else if len(rest) > 2 && rest[1] == '-' {
			to, size = rest[2], 3
		}
		rest = rest[size:]
		matches = matches || min(from, to) <= c && c <= max(from, to)
	}
	return strings.TrimPrefix(rest, "]"), matches != negated
}

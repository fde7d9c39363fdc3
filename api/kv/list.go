package kv

import (
	"context"
	"fmt"
	"iter"
	"strings"

	"github.com/hengedb/henge/replication/request"
)

// listPageSize bounds the keys that List reads to skip one subtree.
const listPageSize = 100

// List iterates over one level of a hierarchy of keys, in byte order, like a listing with a delimiter in S3. It yields
// each key that begins with prefix and has no delimiter after that. For the other keys, it yields their common prefixes,
// which end with the delimiter, and reads at most 100 keys of each. An error ends the iteration.
func List(ctx context.Context, b Bucket, prefix, delimiter string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		if delimiter == "" {
			yield("", fmt.Errorf("list %q: %w: the delimiter is empty; use Scan to list all keys", prefix, request.ErrBadParam))
			return
		}

		var last string
		var isSubtree bool
		for o := (request.ScanOptions{Prefix: prefix, Sorted: true, Limit: listPageSize}); ; {
			keys := 0
			for entry, err := range b.Scan(ctx, o) {
				if err != nil {
					yield("", err)
					return
				}
				keys++

				var name string
				name, _, isSubtree = strings.Cut(entry.Key[len(prefix):], delimiter)
				if isSubtree {
					name += delimiter
				}
				if prefix+name != last && !yield(prefix+name, nil) {
					return
				}
				last = prefix + name
			}

			o.From = last
			if isSubtree {
				o.From = prefixEnd(last)
			}
			if keys < listPageSize || o.From == "" {
				return
			}
		}
	}
}

// prefixEnd returns the lowest string that is above all strings with the prefix, or "" if there is none.
func prefixEnd(prefix string) string {
	for i := len(prefix) - 1; i >= 0; i-- {
		if prefix[i] != 0xff {
			return prefix[:i] + string([]byte{prefix[i] + 1})
		}
	}
	return ""
}

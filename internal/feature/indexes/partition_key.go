package indexes

import (
	"fmt"
	"strings"

	"github.com/hengedb/henge/replication/request"
)

// SharedPartitionKey returns the partition key that all keys selected by o have, if there is one. The prefix "alice"
// has none, because it also selects "alice2/1".
func SharedPartitionKey(o *request.ScanOptions) (partitionKey string, isShared bool) {
	if partitionKey, _, found := strings.Cut(o.Prefix, "/"); found {
		return partitionKey, true
	}

	// The byte after '/' is '0', so the keys that begin with "alice/" end before "alice0".
	partitionKey, _, found := strings.Cut(o.From, "/")
	return partitionKey, found && o.Before != "" && o.Before <= partitionKey+"0"
}

// CheckDeleteBounds rejects a range delete with a bound that excludes no key, and does not begin like the prefix: with
// its part up to the first slash, or with all of it if it has none. Such a bound is usually meant as a sort key, and all
// keys with the prefix would be deleted. The error quotes no key, because it may be logged.
func CheckDeleteBounds(o *request.ScanOptions) error {
	firstPart := strings.SplitAfterN(o.Prefix, "/", 2)[0]

	var name string
	switch {
	case o.From != "" && o.From < o.Prefix && !strings.HasPrefix(o.From, firstPart):
		name = "from"
	case o.Before > o.Prefix && !strings.HasPrefix(o.Before, firstPart):
		name = "before"
	default:
		return nil
	}
	return fmt.Errorf("%w: a bound is a whole key, so this value of %q would delete all keys with the prefix; begin it with the prefix, or omit it",
		request.ErrBadParam, name)
}

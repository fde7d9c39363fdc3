package indexes

import (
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

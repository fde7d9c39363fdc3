package output

import (
	"io"

	"github.com/hengedb/henge/api/wire"
)

// Buckets writes a table of buckets and their settings.
func Buckets(w io.Writer, buckets []wire.Bucket) error {
	rows := [][]string{{"NAME", "OWNER", "POLICY", "R", "W", "STRICT", "SYNC", "CONTEXT", "TTL", "CHANGES", "COORDINATOR"}}
	for _, b := range buckets {
		context := "optional"
		if b.RequireContext {
			context = "required"
		}
		rows = append(rows, []string{b.Name, orDash(b.Owner), b.Policy, b.R, b.W, yesNo(b.Strict), yesNo(b.Sync), context, orDash(b.TTL), yesNo(b.Changes), orDash(b.Coordinator)})
	}
	return Table(w, rows)
}

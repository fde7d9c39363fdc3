//go:build long

package write

import (
	"github.com/hengedb/henge/storage/causal"
	"github.com/hengedb/henge/storage/causal/document"
)

// describeRead returns the description that read.ContextToken gives the read of a document, for the searches. now is in Unix
// milliseconds.
func describeRead(o *causal.Object, now int64) *causal.Description {
	live := o.Live(now)
	shown, err := document.ForReads.Show(live)
	if err != nil {
		panic(err)
	}
	return document.Describe(live, shown)
}

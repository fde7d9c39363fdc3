package output

import (
	"fmt"
	"io"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

// Receipt is the printed result of a write.
type Receipt struct {
	Bucket string `json:"bucket"`
	wire.Key
	Verb     string            `json:"verb"`     // put, merge or delete
	Acks     int               `json:"acks"`     // distinct nodes that acknowledged the write
	Required int               `json:"required"` // write quorum W
	Replicas int               `json:"replicas"` // replication factor N
	Primary  int               `json:"primary"`
	Durable  int               `json:"durable"`
	Hinted   int               `json:"hinted"`
	Created  bool              `json:"created,omitempty"`
	Siblings int               `json:"siblings"`
	ETag     string            `json:"etag,omitempty"`
	Context  string            `json:"context,omitempty"`
	OpID     string            `json:"operation,omitempty"`
	Answers  []problem.Replica `json:"answers,omitempty"`
}

// ReceiptOf converts the result of a write to its printed form.
func ReceiptOf(verb, bucket, key string, r request.Receipt) Receipt {
	return Receipt{
		Bucket: bucket, Key: wire.KeyOf(key), Verb: verb, Acks: r.Acks, Required: r.Need, Replicas: r.Replicas, Primary: r.Primary,
		Durable: r.Durable, Hinted: r.Hinted, Created: r.Created, Siblings: r.Siblings, ETag: r.ETag,
		Context: string(r.Context), OpID: r.OpID, Answers: problem.ReplicasOf(r.Results),
	}
}

// WriteText writes the receipt as one line, plus a second if the key now has siblings.
func (r Receipt) WriteText(w io.Writer) error {
	done := map[string]string{"put": "stored", "merge": "changed", "delete": "deleted"}[r.Verb]
	_, err := fmt.Fprintf(w, "%s %s in %s: %s\n", done, Key(r.String()), r.Bucket, r.durability())
	if err != nil || r.Siblings < 2 {
		return err
	}
	_, err = fmt.Fprintf(w, "the key now has %d siblings: see henge get %s --bucket %s\n", r.Siblings, humanize.ShellCommand(r.String()), r.Bucket)
	return err
}

// durability describes where the write is stored, and how the remaining replicas will get it.
func (r *Receipt) durability() string {
	text := "on " + humanize.Count(r.Durable, "disk")
	if inMemory := r.Acks - r.Durable; r.Durable == 0 {
		text = "in memory on " + humanize.Count(inMemory, "node")
	} else if inMemory > 0 {
		text += ", in memory on " + humanize.Count(inMemory, "node")
	}
	switch rest := r.Replicas - r.Acks; {
	case r.Hinted > 0:
		text += ", hinted for " + humanize.Count(r.Hinted, "node") + " that did not respond"
	case rest > 0:
		text += fmt.Sprintf(", %d more in the background", rest)
	}
	return text
}

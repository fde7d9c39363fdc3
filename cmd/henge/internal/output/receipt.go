package output

import (
	"fmt"
	"io"
	"strings"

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
	NotFound bool              `json:"not_found,omitempty"` // a delete found no value
	NoBucket bool              `json:"no_bucket,omitempty"` // a delete found no such bucket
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
	if r.NotFound && r.Siblings == 0 {
		return Lines(w, []string{r.describeNothingDeleted()})
	}

	done := "stored"
	switch r.Verb {
	case "merge":
		done = "changed"
	case "delete":
		done = "deleted"
	}

	lines := []string{fmt.Sprintf("%s %s in %s: %s", done, Key(r.String()), r.Bucket, r.durability())}
	if r.Siblings > 1 {
		lines = append(lines, fmt.Sprintf("the key now has %d siblings: see henge get %s --bucket %s", r.Siblings, humanize.ShellCommand(r.String()), r.Bucket))
	}
	return Lines(w, lines)
}

// describeNothingDeleted reports a delete that had no effect, with its likely cause.
func (r *Receipt) describeNothingDeleted() string {
	if r.NoBucket {
		return fmt.Sprintf("nothing deleted: bucket %q does not exist (see henge bucket list)", r.Bucket)
	}

	text := fmt.Sprintf("nothing deleted: %s has no value in %s", Key(r.String()), r.Bucket)
	prefix := strings.TrimRight(r.String(), "*")
	isPattern := prefix != r.String() || strings.HasSuffix(prefix, "/")
	if isPattern && prefix != "" {
		text += "; to delete all keys that begin with it, use " + humanize.ShellCommand("--prefix", prefix)
	}
	return text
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

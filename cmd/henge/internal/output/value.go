package output

import (
	"fmt"
	"io"
	"slices"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/cmd/henge/internal/records"
	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

// Value is the JSON form of a read's result.
type Value struct {
	Bucket string `json:"bucket"`
	wire.Key
	ETag     string                `json:"etag,omitempty"`
	Context  string                `json:"context,omitempty"`
	Siblings []records.SiblingLine `json:"siblings"`
	Got      int                   `json:"got"`      // distinct nodes that count toward the quorum
	Required int                   `json:"required"` // read quorum R
	Primary  int                   `json:"primary"`
	Answers  []problem.Replica     `json:"answers,omitempty"`
}

// ValueOf converts the result of a read to its printed form.
func ValueOf(bucket, key string, v request.Value) Value {
	out := Value{
		Bucket: bucket, Key: wire.KeyOf(key), ETag: v.ETag, Context: string(v.Context), Siblings: []records.SiblingLine{},
		Got: v.Answers.Got, Required: v.Answers.Need, Primary: v.Answers.Primary, Answers: problem.ReplicasOf(v.Answers.Replicas),
	}
	for _, s := range v.Siblings {
		out.Siblings = append(out.Siblings, records.SiblingOf(s))
	}
	return out
}

// previewRunes is how much of each value the sibling table shows.
const previewRunes = 40

// Siblings lists a key's siblings, with the commands that read one and merge them.
func Siblings(w io.Writer, bucket, key string, v request.Value) error {
	rows := [][]string{{"ID", "MODIFIED", "BYTES", "TYPE", "VALUE"}}
	for _, s := range v.Siblings {
		rows = append(rows, []string{
			s.ID, s.Modified.UTC().Format(time.RFC3339), fmt.Sprint(s.Size), orDash(s.ContentType), previewValue(s.Data, previewRunes),
		})
	}
	title := fmt.Sprintf("%s has %d siblings (concurrently written values)", Key(key), len(v.Siblings))
	return Lines(w, slices.Concat([]string{title, ""}, Align(rows), []string{
		"",
		"to read one:    " + humanize.ShellCommand("henge", "get", key, "--bucket", bucket, "--sibling", v.Siblings[0].ID),
		"to merge them:  " + humanize.ShellCommand("henge", "put", key, "MERGED", "--bucket", bucket, "--context", string(v.Context)),
	}))
}

// previewValue returns the start of a value as one printable line.
func previewValue(data []byte, maxRunes int) string {
	if !utf8.Valid(data) {
		return "(bytes)"
	}
	runes := []rune(string(data[:min(len(data), maxRunes*utf8.UTFMax)]))
	cut := len(runes) > maxRunes || len(data) > maxRunes*utf8.UTFMax
	runes = runes[:min(len(runes), maxRunes)]
	for i, r := range runes {
		if !unicode.IsPrint(r) {
			runes[i] = ' '
		}
	}
	if cut {
		return string(runes) + "…"
	}
	return string(runes)
}

package output

import (
	"fmt"
	"io"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

// Top writes the busiest keys, tokens and client addresses.
func Top(w io.Writer, top request.Top) error {
	// The key is the last column, because it can be long.
	rows := [][]string{{"SHARE", "READS/S", "WRITES/S", "BUCKET", "KEY"}}
	for _, k := range top.Keys {
		rows = append(rows, []string{formatShare(k.Share), fmt.Sprintf("%.1f", k.Reads), fmt.Sprintf("%.1f", k.Writes), Key(k.Bucket), Key(k.Key + string(k.BinaryKey))})
	}
	lines := Align(rows)
	if len(top.Keys) == 0 {
		lines = []string{"no busy key in the sample"}
	}

	lines = append(lines, topClientLines("CALLER", top.Tokens)...)
	lines = append(lines, topClientLines("ADDRESS", top.Addresses)...)
	if len(top.Missing) > 0 {
		lines = append(lines, "", "WARNING: no sample from "+humanize.List(top.Missing)+"; check henge status for outages")
	}
	return Lines(w, lines)
}

func topClientLines(heading string, clients []request.TopClient) []string {
	if len(clients) == 0 {
		return nil
	}
	rows := [][]string{{"SHARE", "REQUESTS/S", heading}}
	for _, c := range clients {
		rows = append(rows, []string{formatShare(c.Share), fmt.Sprintf("%.1f", c.Requests), Key(c.Name)})
	}
	return append([]string{""}, Align(rows)...)
}

func formatShare(share float64) string { return fmt.Sprintf("%.1f%%", 100*share) }

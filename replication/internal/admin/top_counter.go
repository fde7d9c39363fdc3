package admin

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"
)

const (
	maxCounters     = 1000 // names that a topCounter tracks at a time
	maxReportedRows = 100  // names that a node reports; an omitted one has less than 1% of its traffic
)

// topName is a key in a bucket, or without a bucket a caller or an address.
type topName struct{ bucket, name string }

// topCounter finds the most frequent names in a stream, with the algorithm of Misra and Gries (1982). A count is never
// too high, and too low by at most total/maxCounters. The zero value is empty. It is not safe for concurrent use.
type topCounter struct {
	total  int
	counts map[topName]*topCount
}

type topCount struct {
	weight           int // the algorithm's counter; the name is evicted when it reaches zero
	requests, writes int // since the name was last inserted
}

// add counts one request, in amortized constant time. It returns the name's counts, or nil if it is not tracked.
func (c *topCounter) add(name topName) *topCount {
	c.total++
	count := c.counts[name]
	if count == nil && len(c.counts) == maxCounters {
		maps.DeleteFunc(c.counts, func(_ topName, other *topCount) bool {
			other.weight--
			return other.weight == 0
		})
		return nil
	}

	if c.counts == nil {
		c.counts = make(map[topName]*topCount)
	}
	if count == nil {
		// Copy the name, because it may be part of a large request.
		count = new(topCount)
		c.counts[topName{strings.Clone(name.bucket), strings.Clone(name.name)}] = count
	}
	count.weight++
	count.requests++
	return count
}

// rates converts the highest counts to requests per second.
func (c *topCounter) rates(elapsed time.Duration) topTable {
	perSecond := func(n int) float64 { return float64(n) / elapsed.Seconds() }
	table := topTable{Total: perSecond(c.total)}
	for name, count := range c.counts {
		table.Rows = append(table.Rows, topRow{name.bucket, []byte(name.name), perSecond(count.requests), perSecond(count.writes)})
	}
	table.Rows = table.busiest(maxReportedRows)
	return table
}

// topTable has the request rates of the busiest names, on one node or several.
type topTable struct {
	Total float64  `json:"total"` // of all names
	Rows  []topRow `json:"rows"`
}

type topRow struct {
	Bucket   string  `json:"bucket,omitempty"`
	Name     []byte  `json:"name"` // not a string, because JSON would replace invalid UTF-8
	Requests float64 `json:"requests"`
	Writes   float64 `json:"writes,omitempty"`
}

func (t *topTable) add(other topTable) {
	t.Total += other.Total
	t.Rows = append(t.Rows, other.Rows...)
}

// busiest sums the rows of each name, and returns the n with the most requests, in that order.
func (t *topTable) busiest(n int) []topRow {
	sums := make(map[topName]topRow)
	for _, row := range t.Rows {
		name := topName{row.Bucket, string(row.Name)}
		row.Requests += sums[name].Requests
		row.Writes += sums[name].Writes
		sums[name] = row
	}

	rows := slices.SortedFunc(maps.Values(sums), func(a, b topRow) int {
		return cmp.Or(cmp.Compare(b.Requests, a.Requests), cmp.Compare(a.Bucket, b.Bucket), slices.Compare(a.Name, b.Name))
	})
	return rows[:min(n, len(rows))]
}

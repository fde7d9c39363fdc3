//go:build long

package admin

import (
	"fmt"
	"testing"
	"time"
)

// A frequent name is found within the documented error and memory, even if it first appears when the table is full.
func TestTopCounter_Bounds(t *testing.T) {
	const requests, hot = 50_000, 5_000
	var c topCounter
	for i := range requests {
		name := fmt.Sprint(i)
		if i >= requests/2 && i%5 == 0 {
			name = "hot"
		}
		c.add(topName{name: name})
		if len(c.counts) > maxCounters {
			t.Fatalf("%d counters after %d requests", len(c.counts), i)
		}
	}

	table := c.rates(time.Second)
	if first := table.Rows[0]; string(first.Name) != "hot" || first.Requests > hot || first.Requests < hot-requests/maxCounters {
		t.Errorf("the busiest name is %s with %v requests, want hot with %d", first.Name, first.Requests, hot)
	}
	if table.Total != requests || len(table.Rows) > maxReportedRows {
		t.Errorf("%v requests in %d rows", table.Total, len(table.Rows))
	}
}

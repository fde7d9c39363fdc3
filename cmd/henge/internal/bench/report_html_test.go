package bench

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

func TestHTML_TablesAndCharts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := testOptions(50)
		o.Target = "<a target>"
		r := must.Get(Run(t.Context(), &slowBucket{keys: map[string]bool{}, fail: request.ErrTimeout}, o))(t)
		var page bytes.Buffer
		must.Do(t, r.HTML(&page))
		for _, want := range []string{"&lt;a target&gt;", "<td>put</td>", "P99.9", "Throughput", "Latency distribution"} {
			if !strings.Contains(page.String(), want) {
				t.Errorf("page does not contain %q", want)
			}
		}
		if n := strings.Count(page.String(), "<svg"); n != 3 {
			t.Errorf("%d charts, want 3", n)
		}
		if strings.Contains(page.String(), "<?xml") || strings.Contains(page.String(), "src=") {
			t.Error("page is not self-contained")
		}
	})
}

func TestHTML_EmptyReport(t *testing.T) {
	var page bytes.Buffer
	if err := (Report{}).HTML(&page); err != nil || strings.Contains(page.String(), "<svg") {
		t.Errorf("%v, %s", err, page.String())
	}
}

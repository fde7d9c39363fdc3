//go:build long

package admin

import (
	"reflect"
	"testing"

	"github.com/hengedb/henge/replication/request"
)

func TestOverloadDetector_IgnoresBursts(t *testing.T) {
	for name, c := range map[string]struct {
		queued   [5]int
		rejected [5]int64 // totals
		want     *request.Overload
	}{
		"idle":             {},
		"burst":            {queued: [5]int{0, 0, 0, 900, 0}, rejected: [5]int64{0, 0, 0, 500, 800}},
		"standing queue":   {queued: [5]int{0, 0, 7, 9, 8}, want: &request.Overload{Queued: 9}},
		"only rejections":  {rejected: [5]int64{10, 20, 30, 40, 50}, want: &request.Overload{Rejected: 40}},
		"one clear sample": {queued: [5]int{5, 5, 5, 0, 5}, want: &request.Overload{Queued: 5}},
		"over":             {queued: [5]int{5, 5, 5, 0, 0}, rejected: [5]int64{10, 20, 30, 30, 30}},
	} {
		var d overloadDetector
		for i, queued := range c.queued {
			d.recordSample(queued, c.rejected[i])
		}
		if got := d.current.Load(); !reflect.DeepEqual(got, c.want) {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

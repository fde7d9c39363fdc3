//go:build long

package admin

import (
	"testing"
	"time"
)

func TestDiskLatency_IgnoresSpikes(t *testing.T) {
	var d diskLatency
	for i, step := range []struct{ average, want time.Duration }{
		{90, 0}, {90, 0}, {90, 0}, // one slow fsync on an idle disk
		{1, 0}, {300, 0}, {2, 1}, // one stall under load
		{50, 2}, {60, 2}, {51, 50}, // a disk that stays slow
		{1, 1},
	} {
		if d.recordSample(step.average); time.Duration(d.sustained.Load()) != step.want {
			t.Errorf("sample %d: %d, want %d", i, d.sustained.Load(), step.want)
		}
	}
}

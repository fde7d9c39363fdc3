package disk

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/storage/clock"
)

func TestSpace_WarnsOncePerLevelChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		free := uint64(50)
		w := &Space{
			opts: SpaceOptions{Low: 100, Full: 20}, clock: clock.System{}, mu: make(chan struct{}, 1),
			log: NewThrottledLog(slog.New(slog.NewTextHandler(&log, nil)), clock.System{}), usage: func() (uint64, uint64, error) { return free, 1000, nil },
		}
		w.state.Store(&SpaceState{})
		check := func(want int) {
			t.Helper()
			for range 3 {
				w.Refresh()
				time.Sleep(time.Minute)
			}
			if warnings := strings.Count(log.String(), "low disk space"); warnings != want {
				t.Errorf("with %d bytes free the log has %d warnings, want %d:\n%s", free, warnings, want, &log)
			}
		}
		check(1)
		free = 10
		check(2)
		free = 500
		check(2)
		free = 50
		check(3)
	})
}

func TestSpace_DefaultWatermarks(t *testing.T) {
	for name, test := range map[string]struct {
		o               SpaceOptions
		total           uint64
		wantLow, wantFu uint64
	}{
		"a large disk":            {SpaceOptions{}, 1 << 40, DefaultLowWater, DefaultFullWater},
		"a small disk":            {SpaceOptions{}, 1 << 30, 1 << 30 / 10, 1 << 30 / 40},
		"explicit watermarks":     {SpaceOptions{Low: 1000, Full: 10}, 1 << 30, 1000, 10},
		"only the full watermark": {SpaceOptions{Full: 1 << 29}, 1 << 30, 1 << 29, 1 << 29},
		"only the low watermark":  {SpaceOptions{Low: 1000}, 1 << 30, 1000, 250},

		"default memtables":                {SpaceOptions{MemTableBytes: 21 << 20}, 1 << 40, DefaultLowWater, DefaultFullWater},
		"large memtables":                  {SpaceOptions{MemTableBytes: 128 << 20}, 1 << 40, 640 << 20, 384 << 20},
		"large memtables on a small disk":  {SpaceOptions{MemTableBytes: 128 << 20}, 1 << 30, 1 << 30 / 10, 1 << 30 / 40},
		"large memtables, explicit values": {SpaceOptions{Low: 1000, Full: 10, MemTableBytes: 128 << 20}, 1 << 40, 1000, 10},
		"large memtables, explicit low":    {SpaceOptions{Low: 500 << 20, MemTableBytes: 128 << 20}, 1 << 40, 500 << 20, 300 << 20},
	} {
		w := &Space{opts: test.o}
		if st := w.classify(test.total, test.total); st.Low != test.wantLow || st.Full != test.wantFu || st.Level != SpaceOK {
			t.Errorf("%s: watermarks %d and %d, level %v; want %d and %d", name, st.Low, st.Full, st.Level, test.wantLow, test.wantFu)
		}
	}
}

func TestSpaceTrend_ReportsOnlySustainedFill(t *testing.T) {
	began := time.Unix(1_000_000, 0)
	for name, test := range map[string]struct {
		minutes int
		free    func(minute int) int
		want    float64 // bytes per second
	}{
		"filling for an hour":   {60, func(m int) int { return 1_000_000 - 600*m }, 10},
		"filling for ten hours": {600, func(m int) int { return 1_000_000 - 600*m }, 10},
		"too few samples":       {5, func(m int) int { return 1_000_000 - 600*m }, 0},
		"constant usage":        {60, func(int) int { return 1_000_000 }, 0},
		"shrinking usage":       {60, func(m int) int { return 600 * m }, 0},
		"a compaction spike":    {60, func(m int) int { return 1_000_000 - 500_000*(m/50) }, 0},
	} {
		var trend spaceTrend
		for second := 0; second <= 60*test.minutes; second += 10 {
			trend = trend.add(began.Add(time.Duration(second)*time.Second), uint64(test.free(second/60)))
		}
		if got := trend.fillRate(); got != test.want || len(trend) > maxTrendSamples {
			t.Errorf("%s: fill rate is %v bytes per second from %d samples, want %v", name, got, len(trend), test.want)
		}
	}
}

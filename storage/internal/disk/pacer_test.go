package disk

import (
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// fakeLoad supplies a pacer's inputs.
type fakeLoad struct {
	urgency float64
	idle    bool
	count   int64
}

// attach configures p so that a chunk takes 10 ms at the minimum rate, and returns its urgency function.
func (l *fakeLoad) attach(p *compactionPacer) func() float64 {
	p.Pacing = Pacing{MinRate: 100 * chunkBytes, Requests: func() int64 {
		if !l.idle {
			l.count++
		}
		return l.count
	}}
	return func() float64 { return l.urgency }
}

func TestPacer_PauseFollowsLoad(t *testing.T) {
	const ms = time.Millisecond
	for name, test := range map[string]struct {
		load         fakeLoad
		walRate      int64
		worked, want time.Duration
	}{
		"idle: duty cycle only":      {fakeLoad{idle: true}, 0, ms, 3 * ms},
		"idle: too short to sleep":   {fakeLoad{idle: true}, 0, ms / 4, 0},
		"reads: minimum rate":        {fakeLoad{}, 0, ms, 9 * ms},
		"writes double the rate":     {fakeLoad{}, 100 * chunkBytes / paceRateFactor, ms, 4 * ms},
		"many writes: duty cycle":    {fakeLoad{}, 1 << 30, ms, 3 * ms},
		"a backlog doubles the rate": {fakeLoad{urgency: 0.5}, 0, ms, 4 * ms},
		"a large backlog":            {fakeLoad{urgency: 2}, 0, ms, 0},
		"a stuck disk":               {fakeLoad{}, 0, time.Minute, maxPause},
	} {
		var p compactionPacer
		now := time.Now()
		p.start(test.load.attach(&p), now)
		p.sample(now)
		p.walBytes.Add(test.walRate)
		if got := p.pauseAfter(chunkBytes, test.worked, now.Add(time.Second)); got.Round(ms/10) != test.want {
			t.Errorf("%s: pause of %v, want %v", name, got, test.want)
		}
	}
}

// Each backlog measure leaves pacing fully on at its low threshold and turns it off at its high one.
func TestUrgency_Thresholds(t *testing.T) {
	const memtable = 1 << 20
	for name, setBacklog := range map[string]func(m *pebble.Metrics, by int){
		"memtables": func(m *pebble.Metrics, by int) {
			m.MemTable.Size = uint64(lowMemtables+by*(highMemtables-lowMemtables)) * memtable
		},
		"sublevels": func(m *pebble.Metrics, by int) {
			m.Levels[0].Sublevels = int32(lowSublevels + by*(highSublevels-lowSublevels))
		},
		"debt": func(m *pebble.Metrics, by int) {
			m.Compact.EstimatedDebt = uint64(lowDebt+by*(highDebt-lowDebt)) * memtable
		},
		"debt of a deep store": func(m *pebble.Metrics, by int) {
			m.Levels[3].TablesCount, m.Levels[4].TablesCount, m.Levels[5].TablesCount, m.Levels[6].TablesCount = 1, 1, 1, 1
			m.Compact.EstimatedDebt = 3 * uint64(lowDebt+by*(highDebt-lowDebt)) * memtable
		},
		"obsolete sstables": func(m *pebble.Metrics, by int) {
			m.Table.ObsoleteSize = uint64(lowObsolete+by*(highObsolete-lowObsolete)) * memtable
		},
	} {
		for want := range 2 {
			m := &pebble.Metrics{}
			setBacklog(m, want)
			if got := Urgency(m, memtable); got != float64(want) {
				t.Errorf("%s: urgency %v, want %d", name, got, want)
			}
		}
	}
}

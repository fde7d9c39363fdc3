package simulate

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
)

// RunSeeds runs the simulation for a range of consecutive seeds, with the given parallelism. It calls onOutcome
// sequentially, in completion order, and returns when all seeds have finished or ctx is done.
func (s *Simulator) RunSeeds(ctx context.Context, first, count uint64, parallelism int, onOutcome func(Outcome)) {
	seeds := make(chan uint64)
	outcomes := make(chan Outcome)
	var workers sync.WaitGroup
	for range max(parallelism, 1) {
		workers.Go(func() {
			for seed := range seeds {
				outcomes <- s.Run(ctx, seed)
			}
		})
	}
	go func() { // feeds the workers, then closes outcomes once they have finished
		defer close(outcomes)
		defer workers.Wait()
		defer close(seeds)
		for i := range count {
			select {
			case seeds <- first + i:
			case <-ctx.Done():
				return
			}
		}
	}()
	for out := range outcomes {
		if ctx.Err() == nil {
			onOutcome(out)
		}
	}
}

// Tally aggregates the outcomes of many seeds.
type Tally struct {
	Seeds      int
	Operations int
	Failed     []Outcome
	Events     map[string]Event
	Pairs      map[string]int            // for each possible pair of features and faults, the seeds in which the two overlapped
	Excused    map[string]int            // see evidence.Run.Excused
	Stats      map[string]map[string]int // by checker: the sums of its statistics
}

// Event counts how often one kind of event occurred across the simulated runs.
type Event struct {
	Times int // total occurrences
	Seeds int // number of seeds in which the event occurred
}

// Add adds one outcome to the tally.
func (t *Tally) Add(o Outcome) {
	t.Seeds++
	if o.Failed() {
		t.Failed = append(t.Failed, o)
	}
	if t.Events == nil {
		t.Events = make(map[string]Event)
		t.Pairs = make(map[string]int)
		t.Stats = make(map[string]map[string]int)
		t.Excused = make(map[string]int)
	}

	for name, count := range o.Run.Excused {
		t.Excused[name] += count
	}
	for pair, overlapped := range o.Run.Pairs {
		seeds := t.Pairs[pair]
		if overlapped {
			seeds++
		}
		t.Pairs[pair] = seeds
	}

	for name, n := range o.Run.Events {
		if n > 0 {
			e := t.Events[name]
			t.Events[name] = Event{e.Times + n, e.Seeds + 1}
		}
	}
	for _, r := range o.Run.Report {
		if t.Stats[r.Checker] == nil {
			t.Stats[r.Checker] = make(map[string]int)
		}
		for name, n := range r.Stats {
			t.Stats[r.Checker][name] += n
			if r.Checker == "progress" {
				t.Operations += n
			}
		}
	}
}

// Names returns the names of the events, rarest first.
func (t *Tally) Names() []string {
	return slices.SortedFunc(maps.Keys(t.Events), func(a, b string) int {
		return cmp.Or(cmp.Compare(t.Events[a].Seeds, t.Events[b].Seeds), cmp.Compare(a, b))
	})
}

// PairNames returns the names of the pairs, rarest first.
func (t *Tally) PairNames() []string {
	return slices.SortedFunc(maps.Keys(t.Pairs), func(a, b string) int {
		return cmp.Or(cmp.Compare(t.Pairs[a], t.Pairs[b]), cmp.Compare(a, b))
	})
}

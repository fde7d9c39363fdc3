package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// embeddedDefaults replace the defaults of other flags when -embedded is set. The keys fit in every store's cache.
var embeddedDefaults = []string{"-size", "100", "-warm-up", "0.1", "-rounds", "3"}

// embeddedLoad is a closed loop of -embedded.
type embeddedLoad struct {
	name     string
	workload loadgen.Workload
	callers  int
	isScan   bool // each get scans all keys, and the results are per key
}

// embeddedLoads has the reads first, so that their cost does not depend on how many overwrites a store managed.
func (b *benchmark) embeddedLoads() []embeddedLoad {
	gets := loadgen.Mix("gets", 100)
	return []embeddedLoad{
		{name: "cached get", workload: gets, callers: 1},
		{name: "scanned key", workload: gets, callers: 1, isScan: true},
		{name: "synced put, one caller", workload: puts, callers: 1},
		{name: "synced put, four callers", workload: puts, callers: 4},
		{name: fmt.Sprintf("synced put, %d callers", b.clients), workload: puts, callers: b.clients},
	}
}

// measureEmbedded measures the stores that run inside this process. It rotates their order, so that none always inherits
// the machine's state from the same predecessor.
func (b *benchmark) measureEmbedded(ctx context.Context) error {
	all := embeddedSystems()
	for round := range b.rounds {
		for i := range all {
			sys := all[(i+round)%len(all)]
			dir := filepath.Join(b.dir, fmt.Sprintf("embedded-%s-%d", sys.name, round+1))
			store, err := sys.embed(ctx, dir)
			if err == nil {
				err = errors.Join(b.measureStore(ctx, sys.name, store, round), store.Close(), os.RemoveAll(dir))
			}
			if err != nil {
				return fmt.Errorf("round %d: %s: %w", round+1, sys.name, err)
			}
		}
	}
	return nil
}

func (b *benchmark) measureStore(ctx context.Context, name string, store embeddedStore, round int) error {
	setCallers(store, fillClients)
	if err := loadgen.Fill(ctx, store, b.newLoad(puts, fillClients)); err != nil {
		return err
	}

	for _, load := range b.embeddedLoads() {
		var t target = store
		keysPerCall := 1.0
		if load.isScan {
			t = scanTarget{store, b.keys}
			keysPerCall = float64(b.keys)
		}

		setCallers(store, load.callers)
		runtime.GC() // so that no load pays for the garbage of the previous one
		l := b.newLoad(load.workload, load.callers)
		l.Processes = []loadgen.Process{{Name: loadName, PID: os.Getpid()}}
		r, err := loadgen.Run(ctx, t, l)
		if err := errors.Join(err, context.Cause(ctx)); err != nil {
			return err
		}

		p := newMeasurement(r)
		if p.Failed > 0 {
			return fmt.Errorf("%s: %d calls failed, most often with: %s", load.name, p.Failed, p.Failure)
		}
		p.System = name
		p.Load = load.name
		p.Clients = load.callers
		p.Round = round + 1
		p.Rate *= keysPerCall
		p.CPULoad /= keysPerCall
		b.points = append(b.points, p)
		b.logf("round %d, %s, %s: %.0f/s", p.Round, name, p.Load, p.Rate)
	}
	return nil
}

// scanTarget scans the whole store instead of reading one key.
type scanTarget struct {
	embeddedStore
	keys int
}

func (t scanTarget) Get(ctx context.Context, _ string) error {
	found := 0
	err := t.Scan(ctx, func([]byte) { found++ })
	if err == nil && found != t.keys {
		err = fmt.Errorf("scanned %d values, want %d", found, t.keys)
	}
	return err
}

func (b *benchmark) writeEmbeddedResults() error {
	var rows []medianRow
	for _, load := range b.embeddedLoads() {
		for _, sys := range embeddedSystems() {
			if rounds := b.findTurns(sys.name, load.name); len(rounds) > 0 {
				rows = append(rows, newMedianRow(rounds))
			}
		}
	}

	setup := fmt.Sprintf("Each store runs inside the load generator, on a machine with %s, %d uniformly chosen keys, values of %d bytes, "+
		"closed loop, %g s per workload, medians of up to %d rounds. CPU is per key, and includes the load generator.",
		describeMachine(), b.keys, b.size, b.seconds, b.rounds)
	raw, err := json.MarshalIndent(map[string]any{"conditions": setup, "medians": rows, "rounds": b.points}, "", "  ")
	if err != nil {
		return err
	}

	table := formatTable([]string{"store", "load", "keys/s", "CPU µs"}, rows, func(r medianRow) []string {
		return []string{r.System, r.Load, formatFigure(r.Rate), formatFigure(r.CPULoad)}
	})
	return b.writeFiles(setup+"\n\n"+table, map[string][]byte{"embedded.json": raw}, "embedded.md")
}

package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

func TestRounds_AlternateAndLimitPeers(t *testing.T) {
	b := benchmark{rounds: 3, peerRounds: 2}
	var order []string
	err := b.runRounds([]system{{name: hengeCommand}, {name: "nats"}, {name: "etcd"}}, func(sys system, _ int) error { order = append(order, sys.name); return nil })
	if want := strings.Fields("henge nats etcd nats etcd henge henge"); err != nil || !slices.Equal(order, want) {
		t.Errorf("order %v, %v; want %v", order, err, want)
	}
}

func TestLatency_ExplicitFlagsOverrideDefaults(t *testing.T) {
	o, err := parseFlags(strings.Fields("-keys 7 -latency -rates put:500,get:5000:2"))
	if err != nil || o.keys != 7 || len(o.openLoops) != 2 || o.openLoops[0].seconds != 60 || o.openLoops[1].seconds != 2 {
		t.Errorf("%+v, %v; want 7 keys, and loads of 60 and 2 seconds", o, err)
	}
}

// Every request of every block succeeds, and a second invocation finds the keys of the first.
func TestLatency_ReusesPreloadedKeys(t *testing.T) {
	must.SkipUnlessLong(t)
	o, err := parseFlags([]string{
		"-latency", "-systems", "henge,floor", "-keys", "200", "-clients", "1", "-warm-up", "0", "-seconds", "0.2", "-rates", "put:50,get:100",
		"-rounds", "2", "-void=false", "-port", "23400", "-dir", t.TempDir(), "-out", t.TempDir(), "-henge", hengeBinary(t),
	})
	if err != nil {
		t.Fatal(err)
	}
	for invocation := range 2 {
		var log strings.Builder
		b := &benchmark{options: o, log: &log}
		chosen, err := b.selectSystems(t.Context())
		if err == nil {
			err = b.measureLatency(t.Context(), chosen)
		}
		if err == nil {
			err = b.writeLatencyResults()
		}
		if err != nil || len(b.blocks) != 2 {
			t.Fatalf("%d blocks, %v; want 2", len(b.blocks), err)
		}
		for _, r := range b.latencyRows() {
			if r.Rounds != 2 || r.Failed > 0 || r.PooledP99.Value <= 0 {
				t.Errorf("%+v: want two slices with requests, and none failed", r)
			}
		}
		if stored := strings.Contains(log.String(), "storing"); stored != (invocation == 0) {
			t.Errorf("invocation %d stored keys: %v", invocation+1, stored)
		}
	}
	for name, want := range map[string]string{"latency.md": "| floor | 100 gets/s | get |", "latency-put.svg": ">Henge<", "latency-get.svg": ">floor<"} {
		if got, err := os.ReadFile(filepath.Join(o.out, name)); err != nil || !strings.Contains(string(got), want) {
			t.Errorf("%s lacks %q, %v:\n%s", name, want, err, got)
		}
	}
}

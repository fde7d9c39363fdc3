package main

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

// sampleMeasurements returns three rounds of Henge, one of them slow and with failures, and two of NATS.
func sampleMeasurements() []measurement {
	of := func(path string, round int, rate, p99 float64) measurement {
		return measurement{System: path, Load: loads[0].Name, Clients: 16, Round: round, Rate: rate, P99: p99, CPUNodes: 10 * rate, Memory: 1 << 30}
	}
	slow := of("Henge", 2, 10, 900)
	slow.Failed, slow.Failure = 3, "a <timeout>"
	return []measurement{
		of("NATS KV", 1, 300, 7), of("Henge", 1, 200, 5), slow, of("NATS KV", 2, 500, 9), of("Henge", 3, 202, 6),
	}
}

func TestTable_Medians(t *testing.T) {
	all := medianRows(sampleMeasurements(), loads.Names(), []int{16, 64})
	if len(all) != 2 || all[0].System != "Henge" || all[1].System != "NATS KV" {
		t.Fatalf("rows %+v, want Henge's and then NATS's", all)
	}
	if h := all[0]; h.Rate != 200 || h.P99 != 6 || h.Failed != 3 || h.Rounds != 3 {
		t.Errorf("Henge's row is %+v, want the medians 200 and 6 of three rounds, and all failures", h)
	}
	if o := all[1]; o.Rate != 400 || o.P99 != 8 || o.Rounds != 2 {
		t.Errorf("NATS's row is %+v, want the means of two rounds, 400 and 8", o)
	}
}

func TestTable_ListsGuarantees(t *testing.T) {
	b := benchmark{clients: []int{16}, rounds: 3, seconds: 1}
	all := medianRows(sampleMeasurements(), loads.Names(), b.clients)
	text := b.formatMarkdown(b.describeSetup(), all)
	for _, want := range []string{"on disk on two", "in the page cache", "3 requests failed", "400", "medians"} {
		if !strings.Contains(text, want) {
			t.Errorf("the table lacks %q:\n%s", want, text)
		}
	}
	if strings.Contains(text, "linearizable") {
		t.Error("the table lists a guarantee of a system that was not measured")
	}
	picture, err := ratesChart(all)
	if err != nil || !bytes.Contains(picture, []byte(">NATS KV<")) || !bytes.Contains(picture, []byte(">400<")) {
		t.Errorf("rates.svg lacks NATS's rate, %v:\n%s", err, picture)
	}
}

func TestAccessPaths_UniqueNamesAndGuarantees(t *testing.T) {
	var names []string
	for _, s := range allSystems() {
		if got, err := findSystem(s.name); err != nil || got.name != s.name {
			t.Errorf("system %q is not found by its name: %v", s.name, err)
		}
		for _, d := range s.accessPaths {
			if slices.Contains(names, d.name) || d.guarantee == "" {
				t.Errorf("access path %q: duplicate name or empty guarantee (%q)", d.name, d.guarantee)
			}
			names = append(names, d.name)
		}
	}
}

func TestParseFlags_Validation(t *testing.T) {
	for line, want := range map[string]string{
		"-systems riak": "riak", "-clients many": "-clients", "-clients 0": "0 clients", "-rounds 0": "-rounds", "-seconds 0": "duration", "now": "now",
		"-peer-rounds 4": "-peer-rounds", "-latency -growth 10": "combined", "-latency -rates scan:5": "scan", "-latency -rates put": "RATE",
		"-latency -rates put:0": "positive", "-latency -rates get:5:NaN": "positive",
		"-embedded -goodput": "combined", "-catalogue -systems etcd": "only Henge", "-catalogue -multiple 0": "0 keys",
		"-before old -latency": "combined", "-before old -cases huge": "huge", "-before old -systems etcd": "needs henge",
	} {
		if _, err := parseFlags(strings.Fields(line)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want an error that names %s", line, err, want)
		}
	}
	if o, err := parseFlags([]string{"-systems", "henge", "-before", "old"}); err != nil || !slices.Equal(o.systems, []string{"henge", "before", "control"}) {
		t.Errorf("with another version of Henge: %+v, %v", o.systems, err)
	}
	o, err := parseFlags(nil)
	if err != nil || len(o.systems) != len(allSystems())-3 || !slices.Equal(o.clients, []int{16, 64}) {
		t.Errorf("without flags: %+v, %v; want all systems but the floor and the other version of Henge with its control, 16 and 64 clients", o, err)
	}
}

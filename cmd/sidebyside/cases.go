package main

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// benchCase is a group of loads that -cases selects.
type benchCase struct {
	name  string
	loads []load
}

// load is what a cluster does in one turn. It is one row of the results.
type load struct {
	loadgen.Load
	title   string
	bucket  string
	kind    clientKind
	accepts func(system) bool // the systems that take part
	run     func(context.Context, *cluster, load) (measurement, error)
	metric  metric
	// isDisruptive marks a long load that leaves a cluster with cold caches or a backlog. Its rounds follow all others.
	isDisruptive bool
}

// clientKind is the way in which a load reaches the nodes of Henge.
type clientKind int

const (
	goClient     clientKind = iota
	plainHTTP               // net/http
	embeddedNode            // one node of a new cluster, in the load generator's process
)

// allCases returns the table of cases. To add one, give its loads a function that runs one turn and verifies its results.
func (b *benchmark) allCases() []benchCase {
	return []benchCase{
		{"latency", b.latencyLoads()},
		{"plain", b.closedLoops(fmt.Sprint(b.clients, " clients"), func(*load) {})},
		{"mixed", []load{b.newPlainLoad(fmt.Sprintf("Requests per second at 50%% reads, %d clients", b.clients), mixed)}},
		{"one-client", b.closedLoops("one client", func(l *load) { l.Clients = 1 })},
		{"512-clients", b.closedLoops("512 clients at once", func(l *load) { l.Clients = 512 })},
		{"small", b.closedLoops("values of 100 bytes", func(l *load) { l.resize(smallBucket, 100, l.Keys) })},
		{"large", b.closedLoops("values of 100 KiB", func(l *load) { l.resize(largeBucket, 100<<10, max(l.Keys/100, 1)) })},
		{"http", b.closedLoops("plain HTTP", (*load).usePlainHTTP)},
		{"embedded", b.closedLoops("embedded node", (*load).useEmbeddedNode)},

		{"create", b.conditionalLoads("Creates", createKey)},
		{"swap", b.conditionalLoads("Compare-and-swaps", swapKey)},
		{"update", b.conditionalLoads("Updates (read-modify-write)", updateKey)},
		{"swap-batch", b.conditionalLoads("Batches of ten swaps", swapBatch)},

		{"goodput", b.goodputLoads("", func(*load) {})},
		{"goodput-http", b.goodputLoads(", plain HTTP", (*load).usePlainHTTP)},
		{"kill", b.failoverLoads("killed", killFault)},
		{"freeze", b.failoverLoads("frozen", freezeFault)},
	}
}

func (b *benchmark) caseNames() []string {
	return mapSlices(b.allCases(), func(c benchCase) string { return c.name })
}

// chosenLoads returns the loads of the cases that -cases names.
func (b *benchmark) chosenLoads() (all []load) {
	for _, c := range b.allCases() {
		if slices.Contains(b.cases, c.name) {
			all = append(all, c.loads...)
		}
	}
	return all
}

// newPlainLoad returns a closed loop of gets and puts on every store. The other loads are derived from it.
func (b *benchmark) newPlainLoad(title string, w loadgen.Workload) load {
	return load{Load: b.newLoad(w, b.clients), title: title, bucket: bucketName, accepts: system.isStore, run: runPlain, metric: rateMetric}
}

// closedLoops returns a load of puts and one of 95% reads, both changed by vary.
func (b *benchmark) closedLoops(variant string, vary func(*load)) []load {
	all := []load{b.newPlainLoad("Puts per second, "+variant, puts), b.newPlainLoad("Requests per second at 95% reads, "+variant, reads)}
	for i := range all {
		vary(&all[i])
	}
	return all
}

func (l *load) resize(bucket string, size, keys int) {
	l.accepts = system.isHenge
	l.bucket = bucket
	l.Size = size
	l.Keys = keys
}

func (l *load) usePlainHTTP() {
	l.accepts = system.isHenge
	l.kind = plainHTTP
}

func (l *load) useEmbeddedNode() {
	l.accepts = func(s system) bool { return s.name == hengeCommand } // "henge bench" creates an ordinary bucket
	l.kind = embeddedNode
	l.Keys = max(l.Keys/10, 1) // every turn stores them again
}

func (b *benchmark) latencyLoads() []load {
	return mapSlices(b.openLoops, func(loop openLoop) load {
		op := loop.workload.Name
		l := b.newPlainLoad(fmt.Sprintf("%s at %s per second: median, p99", strings.ToUpper(op[:1])+op[1:], formatFigure(loop.rate)), loop.workload)
		l.accepts = func(system) bool { return true }
		l.metric = latencyMetric
		l.Clients *= spareClients
		l.Rate = loop.rate
		l.Duration = toDuration(loop.seconds)
		return l
	})
}

func (b *benchmark) conditionalLoads(operations string, write conditionalWrite) []load {
	l := b.newPlainLoad(fmt.Sprintf("%s per second, %d clients", operations, b.clients), puts)
	l.accepts = system.hasConditionalWrites
	l.run = write.run
	return []load{l}
}

func (b *benchmark) goodputLoads(variant string, vary func(*load)) []load {
	return mapSlices([]float64{2, 4}, func(factor float64) load {
		l := b.newPlainLoad(fmt.Sprintf("Successful puts per second at %g times the capacity%s", factor, variant), puts)
		l.run = overload{factor, b.overloadSeconds}.run
		l.isDisruptive = true
		vary(&l)
		return l
	})
}

func (b *benchmark) failoverLoads(state string, f fault) []load {
	l := b.newPlainLoad("Slowest request when a node is "+state+" (the leader, if there is one)", mixed)
	l.accepts = system.canFailOver
	l.run = f.run
	l.metric = slowestMetric
	l.isDisruptive = true
	return []load{l}
}

// openLoop is a load at a fixed rate, with one kind of operation.
type openLoop struct {
	workload loadgen.Workload
	rate     float64 // requests per second
	seconds  float64
}

// parseOpenLoops parses a list such as put:500,get:5000:10, whose entries are OPERATION:RATE[:SECONDS].
func parseOpenLoops(list string, defaultSeconds float64) (all []openLoop, err error) {
	for word := range strings.SplitSeq(list, ",") {
		op, rest, _ := strings.Cut(word, ":")
		rate, seconds, hasSeconds := strings.Cut(rest, ":")
		l := openLoop{seconds: defaultSeconds}
		l.workload, err = loadgen.Mixes[:2].Find(op)
		if err != nil {
			return nil, err
		}
		l.rate, err = strconv.ParseFloat(rate, 64)
		if err == nil && hasSeconds {
			l.seconds, err = strconv.ParseFloat(seconds, 64)
		}
		if err != nil || !(l.rate > 0 && l.seconds > 0) {
			return nil, fmt.Errorf("%q: want OPERATION:RATE or OPERATION:RATE:SECONDS, with positive numbers", word)
		}
		all = append(all, l)
	}
	return all, nil
}

package evidence

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/history"
)

// Run holds the results of one test run, either simulated or against real processes. Fields that apply only to the
// other kind of run are empty.
type Run struct {
	Name     string            `json:"name"`             // display name, such as "TestSimulation_Swarm, seed 26"
	Test     string            `json:"test,omitempty"`   // the test function, for a simulated run
	Seed     uint64            `json:"seed,omitempty"`   // the seed, for a simulated run
	Replay   string            `json:"replay,omitempty"` // the command that reproduces the run
	Nodes    []string          `json:"nodes,omitempty"`  // the names of all nodes
	Need     int               `json:"need,omitempty"`   // every request must succeed on a side of a network partition with this many nodes
	Facts    map[string]string `json:"facts,omitempty"`  // free-form notes on the cluster and workload
	Skipped  []string          `json:"skipped,omitempty"`
	Report   checker.Report    `json:"report"`
	Faults   []Fault           `json:"faults,omitempty"`
	Events   map[string]int    `json:"events,omitempty"`   // how often each situation that the test aims to reach occurred
	Pairs    map[string]bool   `json:"pairs,omitempty"`    // for each pair of features and faults that can overlap, whether it did
	Excused  map[string]int    `json:"excused,omitempty"`  // by documented limit: the operations that would be anomalies without it
	Counters map[string]Counts `json:"counters,omitempty"` // final metric values, by node
	Series   []Series          `json:"series,omitempty"`   // measurements over time
	Dumps    []checker.Dump    `json:"dumps,omitempty"`    // final replica states

	History history.History   `json:"-"`
	Plan    json.RawMessage   `json:"-"`
	Logs    map[string][]byte `json:"-"` // keyed by file name without the extension
}

// Counts maps metric names to their values on one node.
type Counts map[string]float64

// Fault is an injected fault or an operator action, with the interval during which it was active.
type Fault struct {
	Kind  string        `json:"kind"`            // one word, such as "split"
	Text  string        `json:"text"`            // full description, such as "split n1 n2 | n3"
	Nodes []string      `json:"nodes,omitempty"` // the affected nodes; empty means all
	From  time.Duration `json:"from"`
	To    time.Duration `json:"to"`             // equal to From for an instantaneous event
	Down  bool          `json:"down,omitempty"` // the nodes are not running during the fault

	Offset time.Duration `json:"offset,omitempty"` // of a wrong clock, from true time

	// The parameters of a simulated fault. They are not saved, because Text states them.
	Groups [][]string    `json:"-"` // the sides of a network partition
	Delay  time.Duration `json:"-"` // of a link or a disk
	Loss   float64       `json:"-"` // the share of a link's messages that are affected
}

// Series is a time series.
type Series struct {
	Name   string          `json:"name"`
	Unit   string          `json:"unit"`
	Times  []time.Duration `json:"times"`
	Values []float64       `json:"values"`
}

// Add appends a sample.
func (s *Series) Add(at time.Duration, value float64) {
	s.Times = append(s.Times, at)
	s.Values = append(s.Values, value)
}

// Owe appends a sample of a node's pending hint count to its series in list, creating the series if necessary.
func Owe(list []Series, node string, at time.Duration, hints int64) []Series {
	i := slices.IndexFunc(list, func(s Series) bool { return s.Name == node })
	if i < 0 {
		i = len(list)
		list = append(list, Series{Name: node, Unit: "pending hints"})
	}
	list[i].Add(at, float64(hints))
	return list
}

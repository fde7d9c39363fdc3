package loadgen

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
)

// Op is a kind of request.
type Op int

// Operations. Put overwrites an existing key and Insert writes a new one. Modify is a read-modify-write, whose latency
// includes both requests.
const (
	Get Op = iota
	Put
	Insert
	Modify
	numOps
)

var opNames = [numOps]string{"get", "put", "insert", "modify"}

// String returns the name of the operation.
func (o Op) String() string { return opNames[o] }

// Ops returns all operations.
func Ops() []Op { return []Op{Get, Put, Insert, Modify} }

// Distribution determines how often each key is chosen.
type Distribution string

// Key distributions. Zipfian picks the key of rank k with a probability proportional to 1/k^0.99, with ranks scattered
// over the key space. Latest uses the same probabilities, but ranks keys by how recently they were inserted.
const (
	Uniform Distribution = "uniform"
	Zipfian Distribution = "zipfian"
	Latest  Distribution = "latest"
)

// Distributions returns the names of all key distributions.
func Distributions() []string { return []string{string(Uniform), string(Zipfian), string(Latest)} }

// Workload is a mix of operations with a key distribution.
type Workload struct {
	Name   string
	Shares [numOps]int  // percentage of each operation
	Choice Distribution // does not apply to inserts, which use new keys
}

// Workloads is a list of named workloads.
type Workloads []Workload

// Mixes are the simple workloads: only puts, only gets, and half of each.
var Mixes = Workloads{Mix("put", 0), Mix("get", 100), Mix("mixed", 50)}

// Catalogue names the workload that models a product catalogue: mostly reads, concentrated on a few hot keys.
const Catalogue = "catalogue"

// Known lists the YCSB workloads that need no scans, the YCSB load phase, which inserts every key once, and the
// catalogue workload.
var Known = Workloads{
	{Name: "a", Shares: [numOps]int{Get: 50, Put: 50}, Choice: Zipfian},
	{Name: "b", Shares: [numOps]int{Get: 95, Put: 5}, Choice: Zipfian},
	{Name: "c", Shares: [numOps]int{Get: 100}, Choice: Zipfian},
	{Name: "d", Shares: [numOps]int{Get: 95, Insert: 5}, Choice: Latest},
	{Name: "f", Shares: [numOps]int{Get: 50, Modify: 50}, Choice: Zipfian},
	{Name: "load", Shares: [numOps]int{Insert: 100}, Choice: Uniform},
	{Name: Catalogue, Shares: [numOps]int{Get: 95, Put: 5}, Choice: Zipfian},
}

// Mix returns a workload of gets and puts on uniformly chosen keys. reads is the percentage of gets.
func Mix(name string, reads int) Workload {
	return Workload{Name: name, Shares: [numOps]int{Get: reads, Put: 100 - reads}, Choice: Uniform}
}

// Find returns the workload with the given name.
func (all Workloads) Find(name string) (Workload, error) {
	for _, w := range all {
		if w.Name == name {
			return w, nil
		}
	}
	return Workload{}, fmt.Errorf("%q: want one of %s", name, strings.Join(all.Names(), ", "))
}

// Names returns the names of the workloads.
func (all Workloads) Names() (names []string) {
	for _, w := range all {
		names = append(names, w.Name)
	}
	return names
}

// Fills reports whether the workload starts from an empty store and only inserts keys.
func (w Workload) Fills() bool { return w.Shares[Insert] == 100 }

// Reads reports whether the workload reads keys, which must therefore be filled first.
func (w Workload) Reads() bool { return w.Shares[Get] > 0 || w.Shares[Modify] > 0 }

// Validate reports all invalid settings in one error.
func (w Workload) Validate() error {
	var problems []error
	sum := 0
	for op, share := range w.Shares {
		sum += share
		if share < 0 {
			problems = append(problems, fmt.Errorf("workload %s: negative share of %d %% for %s", w.Name, share, Op(op)))
		}
	}
	if sum != 100 {
		problems = append(problems, fmt.Errorf("workload %s: shares add up to %d %%, want 100", w.Name, sum))
	}
	if w.Choice != Uniform && w.Choice != Zipfian && w.Choice != Latest {
		problems = append(problems, fmt.Errorf("invalid key distribution %q: want one of %s", w.Choice, strings.Join(Distributions(), ", ")))
	}
	return errors.Join(problems...)
}

func (w *Workload) pickOp(rng *rand.Rand) Op {
	n := int(rng.Uint32N(100))
	for op := range Modify {
		n -= w.Shares[op]
		if n < 0 {
			return op
		}
	}
	return Modify
}

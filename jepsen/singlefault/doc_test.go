// Package singlefault tests, in virtual time, the promise of docs/consistency.md that calls keep succeeding while one
// node is faulty.
//
// The table has a cell for each call, kind of bucket, route and deadline. A seed selects one fault and one cluster
// size, draws the faulty node and the instant, and makes the calls of all cells before, during and after the fault.
// Any 28 consecutive seeds cover all faults on both sizes:
//
//	HENGE_SEEDS=100 go test -tags long -v ./jepsen/singlefault -run Table  the promise, with a table of latencies
//	HENGE_SEED=7 go test -tags long -v ./jepsen/singlefault -run Table     one seed
//	HENGE_SEEDS=8 go test -tags long -v ./jepsen/singlefault -run Beyond   packet loss and CPU starvation
//
// HENGE_CELLS restricts a run to the cells whose names match a regular expression, and HENGE_EVIDENCE names a directory
// for the nodes' logs of a failed seed.
package singlefault

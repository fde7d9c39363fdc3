// Package model checks a history of client operations against the guarantees of the manual. It knows nothing about how
// the cluster ran, so it serves simulated clusters, real processes and clients in other languages alike.
//
// Clients record each request in a [Recorder] as an [Operation], with its interval, its outcome, what it had seen and
// what it returned. [New] combines these with the faults of the run, and [Model.Check] returns the verdicts.
//
// The guarantees depend on a request's options, so the model first classifies each operation:
//
//   - A durable write must survive the faults of this run.
//   - A strong operation has a strict, synced majority. A strong read sees every strong write that preceded it.
//   - An exclusive write is a conditional write that must be the only winner on its version.
//
// Whatever reports the state of a key is then checked as a read: a get, an entry of a scan, the condition of a
// successful write, the copy that a feed consumer has built, a near cache, and a restored backup.
//
// An acknowledged write has taken effect by the end of its call, however often it was sent. This and the other rules are
// relaxed only by the allowances in allowances.go, whose use [Model.CountExcused] reports.
//
// Availability is judged for single attempts, and by [Model.CheckLiveness] for calls that retry. Both use one definition
// of the nodes that a request needs, side.canServe, and the exemptions in exemptions.go.
package model

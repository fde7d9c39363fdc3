// Package combined is the simulation of the whole product: "jepsen sim --test combined". It consists of tests, because
// virtual time is available only in a test.
//
// In the manner of swarm testing, each seed draws a subset of the cluster shapes, settings, features and faults. The
// features share a few buckets and keys. Only a window of the keys is written at any time, so that the last writes to
// most keys happen during the faults, and no later write hides their loss.
//
//	seed ──► config ──► plan of faults ─────┐
//	            │                           ▼
//	            └─────► features ──► lab (real nodes) ──► operations ──► model ──► verdicts
//	                                                           └───────► coverage of pairs
//
// # The model
//
// Every request is recorded as an operation, with its interval, its outcome, what it had seen and what it returned.
// The manual's guarantees depend on a request's options, so the model first classifies each operation:
//
//   - A durable write must survive the faults of this run.
//   - A strong operation has a strict, synced majority. A strong read sees every strong write that preceded it.
//   - An exclusive write is a conditional write that must be the only winner on its version.
//
// Whatever reports the state of a key is then checked as a read: a get, an entry of a scan, the condition of a
// successful write, the copy that a feed consumer has built, a near cache, and a restored backup.
//
// # Presets
//
// A preset forces features, traits and faults on or off, and may fix the size of the cluster. Some add the clients of
// package workload, whose checkers are stricter than the model but tolerate fewer faults.
//
// # Adding a feature
//
// Add a row to features. Its workload sends requests through a session, which records them. A feature that reads and
// writes plain keys needs nothing else; any other adds one checker.
package combined

// Package features has a workload for each feature of the product. The workloads run on a [Cluster], which is simulated
// in package combined and real in package trial, and record their requests for package model.
//
// The features share a few buckets and keys. Only a window of the keys is written at any time, so that the last writes
// to most keys happen during the faults, and no later write hides their loss.
//
// Most actions retry their writes while the outcome is unknown, and some send them through a faulty proxy.
//
// # Adding a feature
//
// Add a row to [All]. Its workload sends requests through a session, which records them. A feature that reads and
// writes plain keys needs nothing else; any other adds one checker to package model.
package features

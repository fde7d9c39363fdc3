// Package combined is the simulation of the whole product: "jepsen sim --test combined". It consists of tests, because
// virtual time is available only in a test. The workloads are in package features, and the checkers in package model.
//
// In the manner of swarm testing, each seed draws a subset of the cluster shapes, settings, features and faults.
//
//	seed ──► config ──► plan of faults ─────┐
//	            │                           ▼
//	            └─────► features ──► lab (real nodes) ──► operations ──► model ──► verdicts
//	                                                           └───────► coverage of pairs
//
// # Presets
//
// A preset forces features, traits and faults on or off, and may fix the size of the cluster. Some add the clients of
// package workload, whose checkers are stricter than the model but tolerate fewer faults.
package combined

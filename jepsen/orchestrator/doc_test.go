// Package orchestrator tests automatic membership, with replicas that a simulated orchestrator starts and stops.
// The tests need the build tag long.
package orchestrator

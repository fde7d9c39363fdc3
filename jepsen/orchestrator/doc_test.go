// Package orchestrator tests automatic membership, with replicas that a simulated orchestrator starts and stops.
package orchestrator

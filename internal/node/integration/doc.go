// Package integration tests complete nodes and clusters through the public API of package henge. Most clusters run in
// memory, in virtual time.
package integration

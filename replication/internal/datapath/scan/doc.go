// Package scan lists the keys of a bucket from R replicas of each, in key order or in ring order. "Scans" in
// docs/protocol.md has the rules.
package scan

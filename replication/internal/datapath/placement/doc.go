// Package placement decides where a request goes. A [Route] holds a key's preference list ([List]) and the request's
// effective options ([Params]) under one cluster state, and [WithRetries] recomputes it if an attempt meets a newer layout
// or a node that has just failed. All three are plain records, which the packages above read.
package placement

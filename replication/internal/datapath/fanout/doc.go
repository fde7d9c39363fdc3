// Package fanout sends one request to several nodes and waits for a quorum of responses. It resends after a broken
// connection, replaces silent nodes, hedges reads and informs the failure detector.
//
// Each kind of request embeds a [Round] and implements [Handler]. Package quorum makes the decisions.
package fanout

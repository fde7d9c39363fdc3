package request

import "time"

// History is the cluster's recent traffic and events. Nodes keep them only in memory.
type History struct {
	Interval time.Duration  `json:"interval_ns"`       // the duration of a sample
	Samples  []Sample       `json:"samples"`           // the last hour, oldest first; intervals that no node recorded are absent
	Events   []ClusterEvent `json:"events"`            // the latest events, oldest first
	Missing  []string       `json:"missing,omitempty"` // the names of the members whose history could not be fetched
}

// Sample summarizes the clients' reads and writes of one interval.
type Sample struct {
	At        time.Time `json:"at"`       // the start of the interval
	Requests  int64     `json:"requests"` // all reads and writes, including those that failed
	Errors    int64     `json:"errors"`   // those that failed through no fault of the client
	P99Millis float64   `json:"p99_ms"`   // the highest p99 latency of any node, in milliseconds
}

// ClusterEvent is a change in the health, membership or configuration of the cluster.
type ClusterEvent struct {
	At      time.Time `json:"at"`                // when it happened, by the clock of the node that recorded it
	Text    string    `json:"text"`              // what happened, in one sentence
	Warning bool      `json:"warning,omitempty"` // the event is the start of a problem
}

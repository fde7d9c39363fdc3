package request

import (
	"time"

	"github.com/hengedb/henge/ring"
)

// Link is what a node has measured by pinging one member.
type Link struct {
	Node      ring.NodeID   `json:"node"`          // the member's ID
	RoundTrip time.Duration `json:"round_trip_ns"` // the shortest recent response time, which reflects the distance
	// Slow is the longest recent response time if the member often takes much longer than RoundTrip, and otherwise 0.
	Slow time.Duration `json:"slow_ns,omitempty"`
}

// Overload describes the last 20 seconds of a node that has queued or rejected requests for most of that time.
type Overload struct {
	Queued   int   `json:"queued"`   // the highest sampled number of client requests that waited for an admission slot
	Rejected int64 `json:"rejected"` // the requests that were rejected with ErrOverload
}

// CrashWindow is the period over which Status.Crashes counts.
const CrashWindow = 15 * time.Minute

// Degraded is a gray failure: a node that is running, but harms the cluster's latency or fault tolerance.
type Degraded struct {
	Node      ring.NodeID   `json:"node"`                 // the affected node or, for a link, one of its ends
	Condition Condition     `json:"condition"`            // what is wrong
	Latency   time.Duration `json:"latency_ns,omitempty"` // the measured latency of the node, disk or link
}

// Condition is a kind of gray failure.
type Condition string

// Values of Condition.
const (
	ConditionOverloaded Condition = "overloaded" // the node receives more requests than it can serve
	ConditionSlow       Condition = "slow"       // most of the nodes that ping the node often get late responses
	ConditionSlowDisk   Condition = "slow disk"  // the node's disk is much slower than the others, or too slow for the request timeout
	ConditionRestarting Condition = "restarting" // the node has crashed repeatedly within CrashWindow
	ConditionLongLink   Condition = "long link"  // the round trip to the node is too long for the request timeout
)

// Expiry is a certificate or token that expires within two weeks, or a certificate that has expired.
type Expiry struct {
	Kind string    `json:"kind"` // ExpiryCertificate or ExpiryToken
	Name string    `json:"name"` // the token's name, or the certificate's file
	At   time.Time `json:"at"`   // when it expires
}

// Values of Expiry.Kind.
const (
	ExpiryCertificate = "certificate"
	ExpiryToken       = "token"
)

package request

import (
	"time"

	"github.com/hengedb/henge/ring"
)

// Layout is the assignment of partitions to nodes. Clients use it to send each request directly to a replica of its
// key.
type Layout struct {
	Cluster    string       `json:"cluster,omitempty"` // the cluster ID
	Document   ring.Name    `json:"document"`          // the version of the cluster state
	Level      int          `json:"level,omitempty"`   // the format level
	Partitions int          `json:"partitions"`        // the number of partitions in the ring
	Nodes      []LayoutNode `json:"nodes"`             // the cluster's members
	Replicas   [][]int      `json:"replicas"`          // for each partition, its replicas as indexes into Nodes, with the coordinator first
	// Coordinators has the coordinator setting of each bucket that does not use the default.
	Coordinators map[string]string `json:"coordinators,omitempty"`
	// PartitionIndexes has the names of each bucket's indexes that begin with @partition, so that clients can route queries.
	PartitionIndexes map[string][]string `json:"partition_indexes,omitempty"`

	Staged []LayoutStep  `json:"staged,omitempty"` // node additions, removals and changes that are queued for the next rebalance
	Change *ChangeStatus `json:"change,omitempty"` // the layout change in progress, or nil
	Left   []string      `json:"left,omitempty"`   // nodes that have left the cluster and can be shut down
	// LeftNames lists the last 100 nodes that have left, whether or not they are running.
	LeftNames []string `json:"left_names,omitempty"`
}

// LayoutNode is one member in a Layout.
type LayoutNode struct {
	ID   ring.NodeID `json:"id"`             // the member's ID
	Name string      `json:"name"`           // the member's name
	HTTP string      `json:"http,omitempty"` // the member's address for clients
	Up   bool        `json:"up"`             // whether the reporting node considers this member up
	Zone string      `json:"zone,omitempty"` // the member's failure domain
}

// LayoutStep is one step of a layout change: it adds, removes, replaces or reconfigures a node, or sets the
// replication factor. Nodes are identified by ID, or by name if the name is unique.
type LayoutStep struct {
	Verb ring.Verb `json:"verb"`           // the kind of layout change, such as add, remove or replace
	Node string    `json:"node"`           // the node to add, remove, replace or reconfigure
	With string    `json:"with,omitempty"` // when a node is replaced: the new node
	// The node being removed or replaced is permanently lost, so its data is copied from other replicas.
	Expel  bool    `json:"expel,omitempty"`
	Weight int     `json:"weight,omitempty"` // the node's new relative share of the partitions; 0 leaves it unchanged
	Zone   *string `json:"zone,omitempty"`   // the node's new zone; nil leaves it unchanged

	Replicas int `json:"replicas,omitempty"` // for the verb replicas, which takes no other field: the new replication factor
	// For the removal of a running node: see LeaveOptions.
	AllowFewerCopies bool `json:"allow_fewer_copies,omitempty"`
}

// LeaveOptions configure the decommissioning of a node.
type LeaveOptions struct {
	// AllowFewerCopies lets the node leave even if fewer members remain than the replication factor. Each of them then has
	// a copy of every key. The replication factor stays, so that the copies return when the cluster grows.
	AllowFewerCopies bool
}

// Plan previews the rebalance that the queued node additions, removals and changes would cause.
type Plan struct {
	// Identifies the previewed rebalance, so that Apply can reject an outdated preview.
	Hash           string        `json:"hash"`
	Document       ring.Name     `json:"document"`           // the cluster state version from which the rebalance was planned
	Steps          []LayoutStep  `json:"steps"`              // the queued node additions, removals and changes
	Nodes          []PlanNode    `json:"nodes"`              // the members before and after the rebalance, sorted by name
	Partitions     int           `json:"partitions"`         // the number of partitions whose replica set changes
	Moves          int           `json:"moves"`              // the number of partition replicas to copy
	Bytes          int64         `json:"bytes"`              // the estimated number of bytes that the rebalance copies between nodes
	Time           time.Duration `json:"time_ns"`            // the rebalance's estimated duration at the current bandwidth limit
	Before         Balance       `json:"before"`             // how evenly partitions are spread before the change
	After          Balance       `json:"after"`              // how evenly partitions are spread after the change
	LowestReplicas int           `json:"lowest_replicas"`    // the fewest live replicas that any partition has during the rebalance
	LowestZones    int           `json:"lowest_zones"`       // the fewest zones that any partition's live replicas span during the rebalance
	Survives       bool          `json:"survives"`           // after the rebalance, a majority of members remains if any one fails
	Warnings       []string      `json:"warnings,omitempty"` // risks that do not prevent the rebalance
	Refusals       []string      `json:"refusals,omitempty"` // the reasons why Apply would reject this rebalance

	ReplicationBefore Replication `json:"replication_before,omitzero"` // the redundancy before the change
	ReplicationAfter  Replication `json:"replication_after,omitzero"`  // the redundancy after the change
}

// Replication is the cost and the fault tolerance of a layout's number of replicas.
type Replication struct {
	Replicas  int   `json:"replicas"`  // the number of copies of each key
	Bytes     int64 `json:"bytes"`     // the estimated disk use of all copies
	Tolerates int   `json:"tolerates"` // how many of a key's replicas can fail while a majority remains
}

// PlanNode is the effect of a planned rebalance on one node. Byte counts are estimates.
type PlanNode struct {
	ID       ring.NodeID `json:"id"`              // the node's ID
	Name     string      `json:"name"`            // the node's name
	Zone     string      `json:"zone,omitempty"`  // the node's failure domain
	Weight   int         `json:"weight"`          // the node's relative share of the partitions
	Going    ring.Going  `json:"going,omitempty"` // how the rebalance removes the node from the cluster, if at all
	Before   int         `json:"before"`          // the number of partitions on the node before the change
	After    int         `json:"after"`           // the number of partitions on the node after the change
	Gains    int         `json:"gains"`           // the number of partitions that the node receives
	Loses    int         `json:"loses"`           // the number of partitions that the node hands over
	BytesIn  int64       `json:"bytes_in"`        // the bytes that the node will receive
	BytesOut int64       `json:"bytes_out"`       // the bytes that the node will send
	Free     int64       `json:"free,omitempty"`  // free disk space in bytes; 0 if unknown
	Mark     int64       `json:"mark,omitempty"`  // the free space watermark in bytes, below which the node rejects puts
}

// Balance is the deviation of the nodes from their fair shares, in partitions.
type Balance struct {
	Low  float64 `json:"low"`  // the largest deficit of any node against its fair share of partitions; zero or negative
	High float64 `json:"high"` // the largest surplus of any node over its fair share of partitions
}

// ChangeStatus is the progress of a layout change (rebalance). The fields Nodes and Waiting require polling the
// members, so only the LayoutProgress call fills them in.
type ChangeStatus struct {
	Applied    uint64             `json:"applied"`             // the cluster state version that started the rebalance
	Steps      []LayoutStep       `json:"steps"`               // the node additions, removals and changes being applied
	Paused     bool               `json:"paused,omitempty"`    // an operator has paused the rebalance
	Partitions int                `json:"partitions"`          // the number of partitions that the rebalance affects
	Phases     map[ring.Phase]int `json:"phases"`              // the number of affected partitions in each rebalance phase; the phase "" means done
	Nodes      []ChangeNode       `json:"nodes"`               // the progress of each node
	Reverting  bool               `json:"reverting,omitempty"` // the rebalance is being reverted
	Waiting    []string           `json:"waiting,omitempty"`   // what the rebalance is waiting for, in human-readable form
}

// Phases returns the phases of a partition in a layout change, in order. The last, ring.PhaseSteady, means done.
func Phases() []ring.Phase {
	return []ring.Phase{ring.PhaseWait, ring.PhaseCopy, ring.PhaseSwitch, ring.PhaseBack, ring.PhaseDrop, ring.PhaseSteady}
}

// MaxLeftovers caps ChangeNode.Leftovers, the count of objects that remain in partitions that a node no longer serves.
// An exact count would be too slow for an interactive command.
const MaxLeftovers = 10_000

// ChangeNode is one node's progress in a layout change. Its counters restart with the node's process, and are available
// only if the node responds.
type ChangeNode struct {
	ID         ring.NodeID   `json:"id"`                // the node's ID
	Name       string        `json:"name"`              // the node's name
	Going      ring.Going    `json:"going,omitempty"`   // how the rebalance removes the node from the cluster, if at all
	Silent     bool          `json:"silent,omitempty"`  // the node did not respond
	Partitions int           `json:"partitions"`        // the number of partitions that the node gains or loses
	Done       int           `json:"done"`              // how many of the node's gained or lost partitions have finished moving
	Bytes      int64         `json:"bytes"`             // the estimated bytes that the node receives in the rebalance; 0 if unknown
	Moved      int64         `json:"moved"`             // the bytes that the node has received in the rebalance so far
	Sent       int64         `json:"sent,omitempty"`    // the bytes that the node has sent in the rebalance so far
	Rate       int64         `json:"rate,omitempty"`    // recent bytes per second received, or sent if the node receives nothing
	Left       time.Duration `json:"left_ns,omitempty"` // the estimated time remaining at the current Rate; 0 if unknown
	Holds      int           `json:"holds,omitempty"`   // the number of partitions that the node has yet to hand over to their new replicas
	// Objects left in partitions that the node no longer serves, capped at MaxLeftovers.
	Leftovers int      `json:"leftovers,omitempty"`
	Hints     int64    `json:"hints,omitempty"`   // the number of hints that the node stores for others
	Waiting   []string `json:"waiting,omitempty"` // what the node is waiting for, in human-readable form
}

package request

import (
	"fmt"
	"time"

	"github.com/hengedb/henge/ring"
)

// Status is one node's view of the cluster and of its own state.
type Status struct {
	Node     ring.NodeID `json:"node"`               // the reporting node's ID
	Name     string      `json:"name"`               // the reporting node's name
	Version  string      `json:"version"`            // the node's software version
	Cluster  string      `json:"cluster,omitempty"`  // the cluster ID
	Document ring.Name   `json:"document"`           // the version of the node's cluster state
	Changing bool        `json:"changing,omitempty"` // a layout change is in progress
	Ready    bool        `json:"ready"`              // the node serves requests
	Level    int         `json:"level,omitempty"`    // the version of the cluster's wire and disk formats; see docs/upgrade.md
	// When the format level rises by itself, after which an upgrade cannot be rolled back. Zero if no rise is scheduled.
	LevelRisesAt time.Time `json:"level_rises_at,omitzero"`
	// Why the cluster still uses older wire and disk formats than this node supports.
	HeldBack string       `json:"held_back,omitempty"`
	Waiting  string       `json:"waiting,omitempty"` // what the node is waiting for, if it is not ready
	Alarms   []string     `json:"alarms,omitempty"`  // problems that need an operator
	Exposed  string       `json:"exposed,omitempty"` // a warning, if unauthorized parties may be able to use the node
	Secrets  string       `json:"secrets,omitempty"` // the trusted cluster secrets, each as a prefix of its certificate's SHA-256
	Forced   *ring.Forced `json:"forced,omitempty"`  // the last forced recovery from the loss of a majority, if any
	// Cluster states that an operator overrode to recover from the loss of a majority of members.
	Aside []string `json:"aside,omitempty"`
	// Buckets that were lost from the cluster state in a forced recovery, but whose data this node retains.
	Kept []KeptBucket `json:"kept,omitempty"`
	// Data that this node took out of service after a rollback, for example to an old disk image.
	SetAside  SetAside       `json:"set_aside,omitzero"`
	Replicas  int            `json:"replicas"`                // the replication factor, N; while it changes, the lower one
	Parts     int            `json:"partitions"`              // the number of partitions, Q
	Members   []MemberStatus `json:"members"`                 // all members of the cluster
	Expelled  bool           `json:"expelled,omitempty"`      // the node was expelled from the cluster and serves no requests
	Hints     HintStatus     `json:"hints"`                   // the hints stored on this node
	Dirty     DirtyStatus    `json:"dirty,omitzero"`          // writes that this node knows to be missing on other replicas
	Buckets   []string       `json:"buckets"`                 // the names of all buckets
	Strangers []Stranger     `json:"strangers,omitempty"`     // live nodes that are not members
	Governor  *Governor      `json:"governor,omitempty"`      // the throttle for this node's background work
	Deletes   *Deletes       `json:"deletes,omitempty"`       // this node's garbage collection of tombstones and expired values
	Room      Room           `json:"room,omitempty"`          // whether this node is low on disk space
	Disk      *Disk          `json:"disk,omitempty"`          // disk space in bytes; nil if the file system does not report it
	Ending    int            `json:"tokens_ending,omitempty"` // the number of access tokens that expire within a week
	Work      []Work         `json:"work,omitempty"`          // this node's background workers

	Links          []Link        `json:"links,omitempty"`           // the response times of the few members that this node pings
	DiskLatency    time.Duration `json:"disk_latency_ns,omitempty"` // the recent latency of WAL fsyncs or of reads, whichever is higher; 0 if the disk has been idle
	Overload       *Overload     `json:"overload,omitempty"`        // nil unless the node receives more requests than it can serve
	Crashes        int           `json:"recent_crashes,omitempty"`  // starts after an unclean shutdown within CrashWindow
	Expiring       []Expiry      `json:"expiring,omitempty"`        // this node's certificate and the cluster's tokens, if they expire soon
	LargestBuckets []BucketUsage `json:"largest_buckets,omitempty"` // the three buckets with the most data on this node, with this node's counts only
	// The unsupported Redis commands that this node has received within UnsupportedWindow.
	UnsupportedCommands []UnsupportedCommand `json:"unsupported_commands,omitempty"`
	// AutoManage says what the setting auto_manage is about to do, or why it does nothing. Only the member that would act
	// reports it.
	AutoManage string `json:"auto_manage,omitempty"`
	Rebuilding bool   `json:"rebuilding,omitempty"` // the node is rebuilding corrupt or quarantined data from other replicas
	// Indexes lists the secondary indexes that this node is building, or in which it has overflows.
	Indexes []IndexStatus `json:"indexes,omitempty"`
	// AutomaticMembership is true if the setting auto_manage is on.
	AutomaticMembership bool `json:"automatic_membership,omitempty"`
	// Removing is the member that AutoManage says will be removed, if nothing but its countdown delays that.
	Removing ring.NodeID `json:"removing,omitzero"`
	// StoppingSince is when the node began to shut down, while it leaves the cluster first or waits to do so.
	StoppingSince time.Time `json:"stopping_since,omitzero"`
	// LeaveObstacle says why the node cannot leave the cluster yet, while it tries to.
	LeaveObstacle string `json:"leave_obstacle,omitempty"`
	// StopRequestedAt is when the node began a shutdown in which it remains a member, and first waits until it is not needed.
	StopRequestedAt time.Time `json:"stop_requested_at,omitzero"`
	// StopObstacle says why that wait continues. It is empty once the node may stop.
	StopObstacle string `json:"stop_obstacle,omitempty"`
	// LastBackup is when the last complete backup of all buckets began, or zero if none is recorded.
	LastBackup time.Time `json:"last_backup,omitzero"`
	// Abridged marks the other members' status in the View of a cluster with more than 12 members. Members then lists
	// only running members that the node does not reach, and Work only failing workers. Buckets, Strangers and expiring
	// tokens are omitted; the first status of the View has them.
	Abridged bool `json:"abridged,omitempty"`
}

// UnsupportedWindow is how long a node reports an unsupported command after it last received it.
const UnsupportedWindow = time.Hour

// UnsupportedCommand counts how often the Redis clients of a bucket have sent a command that Henge does not support.
type UnsupportedCommand struct {
	Bucket  string    `json:"bucket"`  // the bucket that the clients had selected
	Command string    `json:"command"` // the command's name in lowercase, or "other" if it is not a well-known one
	Count   int64     `json:"count"`   // how often it was received since the node began to report it
	Last    time.Time `json:"last"`    // when it was last received
}

// Work is the state of one background worker.
type Work struct {
	Name  string    `json:"name"`            // the worker's name, such as "handoff"
	Busy  bool      `json:"busy,omitempty"`  // the worker is running rather than idle
	Error string    `json:"error,omitempty"` // the error of a failing worker, which keeps retrying
	Since time.Time `json:"since,omitzero"`  // when the worker began to fail
}

// Stranger is a live node that is not a member of the cluster.
type Stranger struct {
	ID    ring.NodeID   `json:"id"`    // the node's ID
	Name  string        `json:"name"`  // the node's name
	State StrangerState `json:"state"` // why the node is not a cluster member
	// Former is the ID that the node had as a member before it lost its disk. Such a node does not rejoin
	// automatically.
	Former ring.NodeID `json:"former,omitempty"`
}

// StrangerState is the reason why a live node is not a member.
type StrangerState string

// Values of StrangerState.
const (
	StrangerWaits    StrangerState = "waits"    // the node is waiting for an operator to add it
	StrangerOld      StrangerState = "old"      // the node must be upgraded before it can be added
	StrangerExpelled StrangerState = "expelled" // the node's ID is permanently banned
	StrangerEmpty    StrangerState = "empty"    // the node lost its disk; an operator can have it rebuilt from the other replicas
)

// Disk is a node's disk space, in bytes.
type Disk struct {
	Free  int64 `json:"free"`  // the free disk space in bytes
	Total int64 `json:"total"` // the size of the file system in bytes
	Mark  int64 `json:"mark"`  // the free space watermark, below which the node rejects client puts
	// Store is the size of the node's own database files in bytes, or 0 if it is unknown.
	Store int64 `json:"store,omitempty"`
	// FullIn estimates the time until Free reaches the watermark, from the growth of the last hours. It is 0 if that is
	// more than three days away.
	FullIn time.Duration `json:"full_in_ns,omitempty"`
}

// Room is a node's disk space condition. The zero value means that there is enough space.
type Room string

// Values of Room for a disk that is nearly full.
const (
	RoomLow  Room = "low"  // the node rejects client puts
	RoomNone Room = "none" // the node accepts only writes that free space
)

// Deletes is the state of a node's garbage collection of tombstones and expired values.
type Deletes struct {
	Keys     int           `json:"keys"`              // the number of keys on this node that are tombstones or have an expiry
	Wide     int           `json:"wide"`              // the number of keys on this node whose version vector GC can prune
	Oldest   time.Duration `json:"oldest_ns"`         // the age of the oldest uncollected tombstone or expired value, in the partitions whose GC this node leads
	Reaped   int64         `json:"reaped"`            // keys purged since the node started
	Narrowed int64         `json:"narrowed"`          // version vectors pruned since the node started
	Waiting  []string      `json:"waiting,omitempty"` // why tombstones or expired values remain after their GC grace period

	ReclaimableBytes int64  `json:"reclaimable_bytes,omitempty"` // the estimated size of deleted and expired values that await a compaction
	ExpiredBytes     int64  `json:"expired_bytes,omitempty"`     // the size of expired values that may not be reclaimed yet
	ExpiredBucket    string `json:"expired_bucket,omitempty"`    // the bucket in which the setting reclaim_early would free the most space
}

// KeptBucket is a bucket that disappeared from the cluster state when an operator recovered from the loss of a majority
// by forcing a state that lacks it. The node retains the bucket's data, which becomes readable again if a bucket with
// the same name is created.
type KeptBucket struct {
	Name string `json:"name"` // the bucket's name
	Keys int    `json:"keys"` // the bucket's keys in the partitions that the node serves
}

// MemberStatus is one member as seen by the node that reports the Status.
type MemberStatus struct {
	ID         ring.NodeID `json:"id"`                // the member's ID
	Name       string      `json:"name"`              // the member's name
	Zone       string      `json:"zone,omitempty"`    // the member's failure domain
	Weight     int         `json:"weight"`            // the member's relative share of the partitions; the default is 100
	HTTP       string      `json:"http,omitempty"`    // the member's address for clients
	RPC        string      `json:"rpc"`               // the member's address for node-to-node RPC
	Health     string      `json:"health"`            // HealthUp, HealthDown or HealthLeaving
	Reason     string      `json:"reason,omitempty"`  // why the member is not up, in human-readable form
	Cause      Cause       `json:"cause,omitempty"`   // why the member is not up, in machine-readable form, if known
	Since      time.Time   `json:"since,omitzero"`    // when the member went down or began to shut down
	Document   ring.Name   `json:"document"`          // the member's cluster state version as last gossiped, which lags in a cluster of over five
	Partitions int         `json:"partitions"`        // the number of partitions that the member replicates
	Going      ring.Going  `json:"going,omitempty"`   // how the layout change in progress removes the member, if at all
	Level      int         `json:"level,omitempty"`   // the highest wire and disk format version that the member supports
	Votes      bool        `json:"votes,omitempty"`   // the member votes on changes to the cluster state
	Awaited    bool        `json:"awaited,omitempty"` // the layout change in progress cannot finish without this member
}

// Cause classifies why one node gets no response from another.
type Cause string

// Values of Cause.
const (
	CauseStopped Cause = "stopped" // connection refused: the host is up, but no process is listening
	CauseSilent  Cause = "silent"  // there is no response from the node's address
	CauseSecret  Cause = "secret"  // the two nodes have different cluster secrets
	CauseRefused Cause = "refused" // one node rejects the other; see MemberStatus.Reason
)

// HintStatus summarizes the hints on a node: writes that it stores for replicas that missed them, until hinted handoff
// delivers them.
type HintStatus struct {
	Count   int64         `json:"count"`             // the number of keys with a hint
	Oldest  time.Duration `json:"oldest_ns"`         // the age of the oldest hint
	Targets []HintTarget  `json:"targets,omitempty"` // the number of hints for each destination node
	// MajorityLag is the age from which every hinted write is also on a majority of its primaries, where a scan finds it.
	MajorityLag *time.Duration `json:"majority_lag_ns,omitempty"`
}

// DirtyStatus counts the Merkle tree segments in which a node knows that another replica missed a write. Anti-entropy
// synchronizes these first.
type DirtyStatus struct {
	Segments int           `json:"segments"`  // the number of Merkle leaves in which a replica is known to have missed a write
	Oldest   time.Duration `json:"oldest_ns"` // the age of the oldest write that a replica is known to still lack
}

// HintTarget counts the hints destined for one node.
type HintTarget struct {
	Node  ring.NodeID `json:"node"`           // the ID of the node that the hints are for
	Name  string      `json:"name,omitempty"` // the name of the node that the hints are for
	Count int64       `json:"count"`          // the number of hints waiting for this node
	// Left estimates the time until the hints are delivered. It is 0 if unknown, or if no handoff is in progress.
	Left time.Duration `json:"left_ns,omitempty"`
}

// Values of MemberStatus.Health.
const (
	HealthUp      = "up"      // the node responds
	HealthDown    = "down"    // the node does not respond
	HealthLeaving = "leaving" // the node has announced that it is shutting down
)

// View is the status of the whole cluster, collected from all members.
type View struct {
	At      time.Time  `json:"at"`      // when the status was collected; times in the health summary use the same time zone
	Verdict Verdict    `json:"verdict"` // the summary of the cluster's health, with advice
	Nodes   []NodeView `json:"nodes"`   // the reporting node, followed by the other members
}

// Verdict is a human-readable summary of a cluster's health, with advice for the operator.
type Verdict struct {
	Text string `json:"text"`           // the cluster's health, in one sentence
	All  bool   `json:"all_served"`     // every key can be read and written
	Why  string `json:"why,omitempty"`  // the reasons for the health summary, in full sentences
	Todo []Todo `json:"todo,omitempty"` // the actions recommended to the operator; empty if none is needed

	// WithoutMajority counts the partitions that lack a majority of their primaries. Conditional writes, locks and
	// listings fail there, even if All is true.
	WithoutMajority int `json:"partitions_without_majority,omitempty"`

	Degraded []Degraded `json:"degraded,omitempty"` // the gray failures: overloaded nodes, slow nodes and disks, crashing nodes and long links
}

// Todo is an action recommended to the operator.
type Todo struct {
	Text    string `json:"text"`              // the action recommended to the operator
	Command string `json:"command,omitempty"` // a shell command that performs the recommended action, if any
}

// NodeView is one member's own report in a View.
type NodeView struct {
	ID      ring.NodeID `json:"id"`                // the member's ID
	Name    string      `json:"name"`              // the member's name
	Status  *Status     `json:"status,omitempty"`  // the status that the member reported; nil if it did not respond
	Figures *Figures    `json:"figures,omitempty"` // the member's load and disk usage
	Error   string      `json:"error,omitempty"`   // why the member's status could not be fetched
	// ReachedBy names a node that can reach this member, if the reporting node cannot.
	ReachedBy string `json:"reached_by,omitempty"`
	// NetworkFault is set if the member has no status although it responds to gossip.
	NetworkFault NetworkFault `json:"network_fault,omitempty"`
}

// NetworkFault is the kind of RPC traffic that does not reach a running member.
type NetworkFault string

// Values of NetworkFault.
const (
	FaultConnect  NetworkFault = "connect"  // no connection can be opened, as behind a firewall
	FaultMessages NetworkFault = "messages" // connections open but stall, as in an MTU black hole
)

// Figures are a node's load over the last 10 to 20 seconds, and its use of resources.
type Figures struct {
	Reads     float64 `json:"reads"`                     // client reads per second on the node
	Writes    float64 `json:"writes"`                    // client writes per second on the node
	P99Millis float64 `json:"p99_ms"`                    // the p99 request latency, in milliseconds
	DiskBytes int64   `json:"disk_bytes"`                // the size of the node's store
	DiskFree  int64   `json:"disk_free_bytes,omitempty"` // free disk space in bytes; 0 if unknown
	// DataBytes is the logical size of the values that the node serves. Unlike DiskBytes, it is the same on equal
	// replicas. It is nil while the node is counting its partitions, as it does after a crash.
	DataBytes *int64 `json:"data_bytes,omitempty"`

	Uptime      time.Duration `json:"uptime_ns,omitempty"`    // the time since the node started
	MemoryBytes uint64        `json:"memory_bytes,omitempty"` // the resident memory of the node's process
	Errors      int64         `json:"errors_total,omitempty"` // the reads and writes that have failed since the node started, as in Sample
}

// Governor is the state of a node's throttle for background work, such as hinted handoff, anti-entropy and rebalancing.
// The throttle reduces the work's budget while client requests are slow.
type Governor struct {
	MiBps    float64           `json:"mibps"`    // the bandwidth for background work when it is not throttled, in MiB/s
	Own      bool              `json:"own"`      // the background bandwidth limit overrides the cluster setting until this node restarts
	Factor   float64           `json:"factor"`   // the fraction of the background bandwidth limit (MiBps) that the throttle currently allows, in (0, 1]
	Cut      bool              `json:"cut"`      // background work is throttled, because client requests are slow or it is still ramping up
	Requests []GovernedRequest `json:"requests"` // the client request latencies that drive the throttling of background work
	Classes  []GovernedClass   `json:"classes"`  // statistics for each kind of background work
}

// GovernedRequest is the p99 latency of a node's reads or writes.
type GovernedRequest struct {
	Verb   string        `json:"verb"`      // "read" or "write"
	Normal time.Duration `json:"normal_ns"` // the baseline p99 latency; 0 until it has been measured
	Recent time.Duration `json:"recent_ns"` // the latest p99 latency of the node's reads or writes
}

// GovernedClass has the statistics of one class of background work.
type GovernedClass struct {
	Class  string `json:"class"`  // the kind of background work; see WorkClasses
	Bytes  int64  `json:"bytes"`  // the bytes that this kind of background work has processed since the node started
	Waits  int64  `json:"waits"`  // how often this kind of background work was throttled
	Paused bool   `json:"paused"` // an operator has paused this kind of background work
}

// Govern is a request to adjust a node's throttle for background work. Omitted fields change nothing.
type Govern struct {
	// Overrides the node's background bandwidth, in MiB/s, until it restarts; 0 removes the override.
	MiBps  *int     `json:"mibps,omitempty"`
	Pause  []string `json:"pause,omitempty"`  // the kinds of background work to pause; see WorkClasses
	Resume []string `json:"resume,omitempty"` // the kinds of background work to resume
}

// WorkClasses returns the names of the classes of background work. "exchange" is anti-entropy, "transfers" is
// rebalancing, and "reaping" is garbage collection.
func WorkClasses() []string {
	return []string{"hints", "exchange", "transfers", "rebuilds", "reaping"}
}

// Size is a byte count that prints in human-readable form.
type Size int64

// String formats s in binary units, for example "1.5 MiB".
func (s Size) String() string {
	units := []string{"B", "KiB", "MiB", "GiB", "TiB", "PiB"}
	v := float64(s)
	i := 0
	for v >= 1024 && i < len(units)-1 {
		v /= 1024
		i++
	}
	if i == 0 {
		return fmt.Sprintf("%d B", int64(s))
	}
	return fmt.Sprintf("%.1f %s", v, units[i])
}

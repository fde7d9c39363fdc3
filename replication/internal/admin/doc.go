// Package admin has two jobs: it implements the node's side of the administrative commands, and it monitors the node.
//
// # Commands
//
// [Operator] serves all commands except "henge explain", which [Explainer] serves.
//
//	henge status                 status.go, alarms.go   this node's status and alarms
//	                             view.go                the status of all members, with the diagnosis
//	                             advice.go              what to do about nodes that are not members
//	                             safe_to_stop.go        whether this node may be switched off
//	henge bucket, settings       bucket.go, operator.go edits of the cluster state
//	henge layout show            layout.go              the layout, and the progress of a change
//	henge layout stage, apply,   layout_change.go       staging and controlling a rebalance
//	  pause, resume, revert, amend
//	henge layout plan            plan.go                what the staged steps would move
//	                             plan_replicas.go       the effects of a new replication factor
//	                             join_clock.go          new change logs if a joining node's clock is behind
//	                             leave.go               a node's removal of itself
//	henge layout force           force.go               recovery from a lost majority
//	henge explain                explain.go             a key's replicas, versions and hints
//	henge verify                 verify.go              comparison of the replicas' stored data
//	henge salvage                salvage.go             quarantined data
//	henge backup                 backup.go              the time of the last complete backup
//	henge governor               governor.go            throttling of background work
//
// Commands that change the cluster state need a majority of the voters. Some changes are also made automatically:
// adding and expelling members as package automanage decides (auto_manage.go), recording addresses (addresses.go),
// replacing voters (voters.go) and raising the format level (format_level.go).
//
// # Monitoring
//
// The monitors supply the status, the metrics and the web console. Gets and puts call [Operator.SampleKey] and
// [Operator.RecordRequest], so those two must stay cheap.
//
//	usage.go, quota.go       the keys, bytes, requests and errors of each bucket, and its quota
//	top.go, top_counter.go   the busiest keys and clients
//	history.go               recent traffic and events
//	links.go                 slow members and long links
//	disk_latency.go          a slow disk
//	overload.go              a lasting overload
//	restarts.go              recent crashes
//	expiry.go                certificates and tokens that expire soon
//
// Client reads and writes are coordinated by package replication, which this package calls through [Options] and
// [Node].
//
// The tests inside the package need the build tag long; those in admin_test do not.
package admin

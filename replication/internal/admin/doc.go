// Package admin implements the node's side of the administrative commands. [Operator] serves all of them except "henge
// explain", which [Explainer] serves.
//
//	henge status                 status.go, alarms.go   this node's status and alarms
//	                             view.go                the status of all members, with the diagnosis
//	henge bucket, settings       bucket.go, operator.go edits of the cluster state
//	henge layout show            layout.go              the layout, and the progress of a change
//	henge layout stage, apply,   layout_change.go       staging and controlling a rebalance
//	  pause, resume, revert, amend
//	henge layout plan            plan.go                what the staged steps would move
//	henge layout force           force.go               recovery from a lost majority
//	henge explain                explain.go             a key's replicas, versions and hints
//	henge verify                 verify.go              comparison of the replicas' stored data
//	henge salvage                salvage.go             quarantined data
//	henge governor               governor.go            throttling of background work
//
// Commands that change the cluster state need a majority of the voters. Some changes are also made automatically:
// adding new nodes (auto_join.go), expelling a dead member (auto_remove.go), recording addresses (addresses.go),
// replacing voters (voters.go) and raising the format level (format_level.go).
//
// Client reads and writes are coordinated by package replication, which this package calls through [Options] and
// [Node].
package admin

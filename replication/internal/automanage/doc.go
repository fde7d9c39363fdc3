// Package automanage decides when a node joins the cluster, leaves it or is expelled without an operator. It has no
// I/O, clock or lock: package admin makes the observations, and packages admin and membership carry out the decisions.
//
// [Cluster.Decide] is the decision of the layout leader, the live member with the lowest ID, about the other nodes.
// [Self.Decide] is a node's decision about itself, and [Shutdown.Decide] says when a node that remains a member may
// stop. When in doubt, they do nothing, and return a [Wait] that says why.
//
// # Automatic membership
//
// A member that stays down goes through these steps if the cluster has the setting auto_manage:
//
//	down ──▶ countdown ──▶ expelled ──▶ layout change ──▶ removal is final ──▶ if it returns,
//	         while all     by the       copies its                             it starts over
//	         others are    leader       partitions                             as a new node
//	         healthy
//
// Claim: these steps lose no write that two nodes have acknowledged (laws 1 and 6), and bring back no deleted value
// (law 3). Such a write can be on any two nodes, including fallbacks, so a live majority of each partition does not
// make a removal safe. It survives because only one of the two is removed (rule 2), and the other has had time to
// spread it (rule 3). A deleted value does not return, because the data of a removed node is never merged back (rules 4
// and 5).
//
//  1. Bootstrap. A node that has lost its disk has the same options as at its first start, and must not form a second
//     cluster. No node therefore bootstraps before it has tried every seed, or after a seed has named a cluster,
//     whether or not it has auto_manage. With AutoManage and without Init, every address to which the seeds resolve
//     must also respond, except those of spares, and every discovered node must reserve itself for the new cluster
//     (membership/bootstrap.go and seeds.go).
//
//  2. One member at a time (removal.go). The leader expels a member only if all other members respond and report it as
//     down, and if no member that has served together with it is still being expelled. The member must be missing from
//     gossip or have a failed store, so that it acknowledges nothing. The leader checks these conditions again on the
//     cluster state that it edits. During a layout change it amends that change, which would otherwise wait for the
//     member forever. Each node that adopts an expulsion closes its connections with that member.
//
//  3. Only healthy time counts. The member may be one of only two nodes that have a write or its hint, and handoff and
//     anti-entropy can spread that write only while the other members are up. The countdown therefore adds only the
//     time between consecutive polls that found no obstacle. It adds little more than the interval of the polls each
//     time, so that a paused process or a clock step does not complete it (admin/auto_manage.go).
//
//  4. A store is given up only when its removal is final. Peers instruct an expelled node to start over only once the
//     layout change has completed, because until then an operator can revert it. A node that has left first checks that
//     half of the remaining voters have the cluster state without it, because they might otherwise be unable to learn
//     that state (self.go).
//
//  5. Starting over is atomic. The node writes a marker file. Its next start moves the store aside and renames the
//     marker before it opens a new store, and each of these steps can be repeated after a crash. Until the node is a
//     member again, the renamed marker restricts it to its former cluster (membership/rejoin.go).
//
// # Limits
//
// The cluster removes nobody while two members are down, and then waits for one of them or for an operator. A write
// that only one node has acknowledged can be lost with that node.
//
// # Tests
//
// Each wait is safe by itself, but two can depend on each other, or outlast an orchestrator's grace period.
// search_test.go and shutdown_test.go therefore run the decisions through every order of events, in the model of
// world_test.go, and must pass after any change to a rule. decide_test.go has a table of single decisions.
package automanage

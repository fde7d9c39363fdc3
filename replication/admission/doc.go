// Package admission (not needed by applications) implements admission control: it limits how many client requests a
// node serves concurrently, queues the excess fairly, and sheds load.
//
//	Admit ──▶ below the concurrency limit? ──▶ in flight ──▶ Release
//	             │ no                             ▲
//	             ▼                                │ round-robin by bucket
//	          per-bucket queue ───────────────────┘
//	             │ too little of the timeout would remain
//	             ▼
//	          ErrOverload
//
// # The concurrency limit
//
// Beyond a certain point, more concurrency only adds time spent queueing for CPUs, disks and replicas, so the limit is
// adaptive. While requests wait for a slot, it moves one step at a time, and each step is an experiment: if latency
// follows the concurrency, the node is saturated and the limit falls; otherwise it rises. It also falls if latency
// threatens the timeouts between nodes. A request that is slow for another reason, such as a distant replica, yields
// its slot, so that it is not mistaken for overload.
//
// A request takes one slot, and more if it writes a large value. Scans, verification and administrative requests have
// separate limits, and MemoryBudget limits the memory used by the values of the requests in flight.
//
// # The queue
//
// Because the queues are served round-robin, a busy bucket delays mostly itself: a request for another bucket waits for
// at most one of its requests. A remote client can retry, so its request is better rejected than admitted too late to
// finish. It is rejected in these cases (queue.go):
//
//   - Its estimated wait is more than half of its timeout. As in CoDel, that bound is generous for a burst, and falls
//     to a quarter if the queue has not drained for standingInterval and the limit has stopped rising.
//   - It would wait for most of the time until the deadline of its attempt.
//   - The queue already holds Options.MaxLimit requests.
//   - It has waited for so long that it could not finish.
//
// The first three apply on arrival, when a rejection is cheapest. Only the last applies to a request that has been
// queued, so a node that was briefly paused still serves the requests that arrived during the pause. The time for which
// a retry has waited is added to its age, by which its key recognizes the first attempt.
//
// Rejecting a large value or a batch would waste its upload. Such a request instead waits until the deadline of its
// attempt, and the wait does not count against its timeout.
//
// Embedded calls have no client to queue in, so any number of them may wait here, and package shed rejects their
// excess. A bucket has two further queues for its untimed reads and writes; see rule 7 below.
//
// # Overload
//
// A node that is slow is not dead. Every reaction to a late response, such as a retry, a failover or a hint, is further
// work, so a short surge or stall could cause an outage that outlasts it. The clients, this package and the coordinator
// together keep a delay from multiplying work:
//
//	client's send window ──▶ admission on the receiving node ──▶ coordinator ──▶ replicas
//	rules 1, 3, 4, 6, 7      rules 5, 6, 7                       rules 2, 3
//
// No safety property depends on these rules:
//
//  1. Clients wait before they send. A call waits in a send window before the deadline and the timers of its attempt
//     start, because a burst would otherwise expire inside the client and be sent again (api/client/send_window.go).
//
//  2. A peer that responds to other requests is busy, not down. A late response or ping does not mark it down, because
//     the hints and failovers would add to its load. Responses to pings do not count as evidence, so requests still
//     fail over from a node whose disk has stalled (late_call.go of package fanout).
//
//  3. Requests avoid a slow node only if others have room, because moving them would otherwise spread the overload. The
//     Go client diverts a call only to a replica whose window is open, and keeps the writes of a hot key with a
//     coordinator that responds.
//
//  4. A write that is making progress is not hedged, because its success could no longer be acknowledged after a hedge
//     (see "Pins" in docs/protocol-retries.md). The Go client waits while the value is being uploaded or the node
//     completes other writes. If the node has completed none, the client checks once that it responds and reaches all
//     members, and then waits for the node's timeout.
//
//  5. A request is admitted once, by the node that has received it. Its coordinator does not queue it again, because a
//     rejection there would waste the work already done. late_call.go decides when a waiting request yields its slot.
//
//  6. A sustained overload is shed early. If calls keep arriving faster than they are served, and the oldest has used
//     most of the time that it can wait, a client or an embedded node rejects the backlog (package shed).
//
//  7. An untimed call, which is a first attempt without a deadline or a timeout, is not shed. It waits until no call of
//     the same bucket and kind has had a definite result for shed.OutageTimeout, so only an outage ends its wait. In an
//     embedded node, its timeout begins when it is admitted. Such calls take turns with those that have deadlines
//     (untimed.go).
//
// # Tests
//
// limit_test.go tests the search for the limit, queue_test.go and untimed_test.go the rejections, and
// memory_budget_test.go the memory budget. admit_test.go and admit_wait_test.go of package replication test admission
// on whole nodes, and its busy_peer_test.go and busy_rules_test.go the rules for busy peers.
package admission

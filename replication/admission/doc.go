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
// Beyond a certain point, more concurrency only adds time spent queueing for CPUs, disks and replicas, so the limit is
// adaptive. While requests wait for a slot, it moves one step at a time, and each step is an experiment: if latency
// follows the concurrency, the node is saturated and the limit falls; otherwise it rises. It also falls if latency
// threatens the timeouts between nodes. A request that is slow for another reason, such as a distant replica, yields its
// slot, so that it is not mistaken for overload.
//
// A request takes one slot, and more if it writes a large value.
//
// Because the queues are served round-robin, a busy bucket delays mostly itself: a request for another bucket waits for
// at most one of its requests. A request whose estimated wait is too long is rejected immediately, when that is
// cheapest. As in CoDel, the bound is generous for a burst, and tighter for a queue that does not drain. Once queued, a
// request is rejected only when too little time remains to serve it, so a node that was briefly paused still serves the
// requests that arrived during the pause.
//
// Embedded calls have no client to queue in, so any number of them may wait here, and package shed rejects their excess.
// A bucket has two further queues for its untimed reads and writes, which wait for as long as their queue advances.
//
// Separately, MemoryBudget limits the memory used by the values of requests in flight.
package admission

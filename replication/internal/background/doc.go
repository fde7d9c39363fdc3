// Package background runs and throttles the work that a node does outside client requests, such as
// hinted handoff, anti-entropy, rebalancing and garbage collection. A Worker runs one such task, the
// Governor limits their combined rate, and a Lifecycle tracks requests, and the work that continues
// after their responses, so that shutdown can wait for them.
//
// # Workers
//
// A Worker calls a function in a loop, on its own goroutine. Each iteration returns how long to
// sleep before the next, and an Event, such as a node coming up, ends the sleep early:
//
//	NewWorker ──▶ Start ──▶ Work ──▶ sleep ──▶ Close: cancel and wait
//	                         ▲         │
//	                         └─────────┘ timer or event
//
// Sending an event never blocks, and the events that arrive during an iteration are coalesced into
// one further iteration. A failed iteration is retried with exponential backoff, and its error is
// logged at a limited rate. Workers.States reports each worker's status and last error.
//
// # Throttling
//
// All throttled work shares one budget in bytes per second, which shrinks when client latency rises
// (DeCandia et al., "Dynamo", 2007, section 6.5). Requests report their latency to the Governor.
// Background tasks wait for tokens before each operation, and pay for its size afterwards:
//
//	put, get ── Observe ──▶ histogram ──▶ p99 against baseline ──▶ factor f
//	                                                                  │
//	task ── Wait, Pay ──▶ token bucket per Class ◀── f × budget ──────┘
//
// The factor follows additive increase, multiplicative decrease (AIMD), like a TCP congestion window
// (Chiu and Jain, 1989). It is halved after a time window whose p99 is more than twice the baseline,
// and grows by a constant after one that is close to the baseline. It doubles after a window with too
// few requests to measure, because there are then no clients to disturb. Work that starts under
// client load begins with a small factor, since the controller can react only after requests have
// been slow. A lower bound ensures that work which is not paused always makes progress.
//
// Reads and writes have separate baselines. A baseline can fall at any time, but rises only in
// windows with little or no background work. The Governor thus adapts to a lasting change in load or
// hardware within about half a minute, and latency that background work did not cause cannot keep
// the budget low forever.
//
// Active classes share the budget equally, and whatever one leaves unused goes to the others. Pausing
// a class or overriding the budget takes effect immediately, even for tasks that are already waiting,
// and lasts until the node restarts.
//
// Bulk client requests have a rate of their own, which follows the same windows; see Governor.BulkRate.
//
// The Governor has no goroutine of its own; calls to Observe and Wait close the windows.
package background

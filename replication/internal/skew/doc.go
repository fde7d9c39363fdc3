// Package skew protects a node from unreliable time. Monitor measures clock skew against the other
// members and computes the cluster time. PauseDetector detects that the process has been paused or
// the machine suspended.
//
// # Clock skew
//
// Timestamps resolve conflicts in lww buckets, and clocks decide when values expire. A node whose
// clock is an hour ahead would win every conflict for an hour, and hide values that other nodes
// still return. Every few seconds, each node therefore samples the wall clocks of some peers,
// correcting for half the round trip, and compares its own clock with the median:
//
//	    n1   n2 n4                                            n3
//	────┴────┴──┴──────────────────────── ... ───────────────┴───> time
//	         └ median, including the local clock             └ skewed beyond Monitor.Bound
//
// It takes a majority to declare a clock skewed: with two nodes neither is, and with three it is the
// one that the other two contradict. A node with a skewed clock raises an alarm and stops
// coordinating writes, which fail over to other nodes. It still serves reads and stores the writes
// that others replicate to it.
//
// Skew within Monitor.Bound is tolerated, but can still exceed a request's timeout. Deadlines and
// expiry therefore use cluster time, the median of the members' wall clocks, so that a single wrong
// clock can neither time out requests nor hide values.
//
// Write timestamps are monotonic (see package storage/clock). If a node starts or writes while its
// clock is ahead, its timestamps stay ahead until real time catches up, and until then its writes
// win against concurrent ones in lww buckets.
//
// # Process pauses
//
// While a process is stopped, starved of CPU or on a suspended machine, requests wait unread in its
// sockets and their clients may time out. Applying such a write after the pause could overwrite a
// newer one. PauseDetector ticks twice per second and looks for gaps:
//
//	ticks          │   │   │                               │   │   │   │
//	───────────────┴───┴───┴───────────────────────────────┴───┴───┴───┴──> time
//	                       └ last on time                  │ late      └ on time again
//	PauseDuration     0                                    │ 8 s │ 9 s   0
//
// The pause is reported for one more second after the node resumes, which is long enough to read
// the queued requests. A tick that is less than a second late is ignored, because that is normal on
// a busy machine.
//
// A stopped process counts as paused even on platforms where a node can see that a client has closed
// its connection, because a proxy may keep its own connection open after the client has left.
package skew

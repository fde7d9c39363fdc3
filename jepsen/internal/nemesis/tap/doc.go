// Package tap connects network namespaces through a software switch that injects
// faults. Nodes use real sockets and the kernel's TCP stack, and a link.Table determines what happens to each frame
// between them.
//
//	namespace of n1             this process              namespace of n2
//	┌────────────────┐      ┌───────────────────┐      ┌────────────────┐
//	│ henge ── eth0 ─┼─────▶│ route, Table.Fate │─────▶┼─ eth0 ── henge │
//	│   └───── lo ◀──┼─dial─┤ delay timers      │      │   └───── lo    │
//	└────────────────┘      └───────────────────┘      └────────────────┘
//
// Each namespace has one TAP device. The switch reads its frames and forwards, delays, duplicates or drops them. This
// requires root and /dev/net/tun, but not netem, which many kernels lack. Drops are also more realistic than in a local
// queueing discipline, because the sender is not notified.
//
// Clients dial from inside a node's namespace over its loopback interface, so link faults never separate a client from
// its node. There is no route between the host's namespace and the nodes.
//
// ARP frames are always forwarded. Otherwise a one-way partition would block both directions whenever a node's ARP
// cache was empty.
//
// The namespaces are anonymous. They are kept alive only by this process's file descriptors and by the processes inside
// them, so the kernel cleans them up even after a crash.
package tap

// Package rawio reads and writes with system calls that cannot block, and therefore need not be announced to the Go
// scheduler. An ordinary system call in a process that was idle wakes the runtime's monitor thread (sysmon), which then
// polls until the process is idle again. At a moderate load that happens for every request, and costs a tenth of a get's
// CPU.
//
// The monitor thread is also what preempts goroutines. Without it, a goroutine that a socket has woken keeps its
// processor until it blocks, makes an ordinary system call, or the next timer of the process is due. Transfers of more
// than 64 KiB, which tend to be followed by long computations, therefore use ordinary system calls.
//
// It is only for sockets. No read of a file is safe, because even one with RWF_NOWAIT can start read-ahead and wait for
// a stalled disk. A raw call that blocks holds up the next garbage collection, and with it the whole process.
//
// The package has an effect only on Linux, and not under the race detector, which learns from ordinary system calls
// that a write to a socket happens before the read.
package rawio

// Package cluster (not needed by applications) runs Henge nodes as child processes and controls them with signals.
// It covers behaviour that a simulation cannot, such as sockets that the kernel closes, a process that is paused in the
// middle of a request, or a full file system.
//
// Each node runs "henge serve" in its own directory, by default on loopback. Its name, ports, directory and flags stay
// the same across restarts.
//
//	Kill      SIGKILL   the process dies; unsynced writes survive in the page cache
//	Pause     SIGSTOP   connections stay open but get no response until Resume
//	Stop      SIGTERM   the node drains and exits
//	Start     runs the same command line again
//
// The package signals only its own children, through their process handles. They exit when their parent does, even if
// they are paused.
//
// A cluster's directory contains:
//
//	DIR/n1/data    the node's store
//	DIR/n1/log     the node's log, across all restarts
//
// Tests should use Run, which kills the cluster when the test ends and prints the logs if it failed. Built
// provides the binary of this version, and with the build tag long, Release.Built provides that of an earlier one.
package cluster

package henge

import (
	"errors"

	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
)

// Errors returned by [Open]. If Open cannot listen on an address or create a file, it wraps the operating system's
// error instead, such as syscall.EADDRINUSE or fs.ErrPermission.
var (
	ErrBadOptions      = errors.New("henge options")    // the options are invalid, or the directory name is empty
	ErrLocked          = storage.ErrLocked              // the directory is in use by another node, in this or another process
	ErrFormat          = storage.ErrFormat              // the directory was written by a newer version, or is not a data directory
	ErrConsensusRecord = replication.ErrConsensusRecord // the node's Paxos record is unreadable; replace the node with an empty one
)

// errNoDirectory rejects an empty name, which would otherwise select the working directory.
var errNoDirectory = errors.New("directory name is empty")

// Errors that make a node stop by itself. They are returned by [Node.Err].
var (
	// ErrClonedNode means that another process is running with a copy of this node's directory.
	ErrClonedNode = replication.ErrClonedNode
	// ErrExpelled means that the cluster has permanently removed this node. It can rejoin as a new node with an empty
	// directory or, with Options.AutoManage, when it is opened again.
	ErrExpelled = request.ErrExpelled
	// ErrWrongCluster means that the node's data belongs to a different cluster than the nodes in Options.Join. The Go
	// client returns it if it reaches a node of a different cluster.
	ErrWrongCluster = request.ErrWrongCluster
)

// Errors returned by layout operations such as [Node.Stage], [Node.Plan], [Node.Apply] and [Node.AmendChange]. If too
// few voters respond, these operations return an error that matches [ErrNotReady] and [*UndecidedError].
var (
	ErrNoNode    = request.ErrNoNode    // the name or ID matches no node, or the name is ambiguous
	ErrChanging  = request.ErrChanging  // a layout change is in progress; wait for it or revert it
	ErrNoChange  = request.ErrNoChange  // no layout change is in progress
	ErrStalePlan = request.ErrStalePlan // the staged layout steps have changed since Plan; call Plan again
	ErrUnsafe    = request.ErrUnsafe    // the change is invalid for this cluster, or would lose data
	ErrLevel     = request.ErrLevel     // a node runs a version that is too old; upgrade it first
	ErrLeft      = request.ErrLeft      // the node has left the cluster and can be shut down; also matches ErrNotReady
)

// Authentication and token errors, which are returned only to HTTP clients.
var (
	ErrUnauthenticated = request.ErrUnauthenticated // the request requires a valid token
	ErrForbidden       = request.ErrForbidden       // the token lacks a required right
	ErrNoToken         = request.ErrNoToken         // no token has this name
)

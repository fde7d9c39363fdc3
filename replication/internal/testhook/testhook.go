// Package testhook shows package nodetest the components of a coordinator, which package replication does not export.
package testhook

import (
	"github.com/hengedb/henge/replication/internal/datapath/fanout"
	"github.com/hengedb/henge/replication/internal/datapath/forward"
	"github.com/hengedb/henge/replication/internal/datapath/read"
	"github.com/hengedb/henge/replication/internal/datapath/updatequeue"
	"github.com/hengedb/henge/replication/internal/datapath/write"
	"github.com/hengedb/henge/replication/internal/lease"
)

// Components are the private parts of one coordinator.
type Components struct {
	*fanout.Dispatcher
	Reads   *read.Path
	Writes  *write.Path
	Router  *forward.Router
	Updates *updatequeue.Queues
	Pending *updatequeue.PendingUpdates
	Leases  *lease.Grantor
}

// An Observer receives the components of a new coordinator. A test passes it as replication.Options.Members.
type Observer interface {
	Observe(Components)
}

package redis

import (
	"context"
	"slices"

	"github.com/hengedb/henge/replication/request"
)

// This file groups the plain GETs and SETs of a pipeline into units. They enter conn.inFlight like any command, so the
// same rules order them, but start only when the goroutine that reads commands is about to block.

// addToUnit defers the command until startUnits, if it can be part of a unit.
func (inv *invocation) addToUnit() bool {
	isSet := inv.command == inv.commands["SET"] || inv.command == inv.commands["SETEX"] // conditions select another command
	switch {
	case inv.inputSize > request.MaxUnitValue:
		return false
	case inv.command == inv.commands["GET"]:
		inv.pendingGets = append(inv.pendingGets, inv)
	case isSet:
		inv.pendingSets = append(inv.pendingSets, inv)
	default:
		return false
	}
	return true
}

// startUnits starts the deferred commands. It does not block.
func (c *conn) startUnits() {
	for _, commands := range [][]*invocation{c.pendingGets, c.pendingSets} {
		if len(commands) > 0 {
			c.running.Add(1)
			c.Go(func() { c.runPipelined(commands) })
		}
	}
	c.pendingGets, c.pendingSets = nil, nil
}

// runPipelined runs commands that need the same rights as a unit, which counts as one running command.
func (c *conn) runPipelined(commands []*invocation) {
	first := commands[0]
	if len(commands) == 1 {
		first.runAndReply()
		return
	}

	// If the unit is not authorized, each command gets that error when it runs alone.
	unit := &invocation{conn: c, name: first.name, command: &command{rights: first.command.rights, run: func(unit *invocation) any {
		unit.runAsUnit(commands)
		return nil
	}}}
	unit.run()
	c.running.Add(-1)

	// Finish the first command last, so that all replies share a socket write.
	for _, inv := range slices.Backward(commands) {
		if unit.closeAfter { // it has panicked, and any of its writes may be stored
			inv.closeAfter = true
			inv.complete(unit.reply)
		}
		if inv.ranInUnit {
			inv.finish()
		}
	}

	for _, inv := range commands {
		if inv.ranInUnit {
			continue
		}
		if running := c.running.Add(1); running <= maxInFlight {
			c.Go(inv.runAndReply)
		} else {
			inv.runAndReply()
		}
	}
}

// runAsUnit is runUnits, but first waits until at most maxInFlight SETs of all pipelines run in units. More would only
// queue on the replicas, which count as down if they respond late. If the wait times out, it runs nothing.
func (inv *invocation) runAsUnit(commands []*invocation) {
	if inv.name != "GET" {
		ctx, cancel := context.WithTimeout(inv.Context, request.DefaultTimeout)
		defer cancel()
		if inv.unitSets.Acquire(ctx, int64(len(commands))) != nil {
			return
		}
		defer inv.unitSets.Release(int64(len(commands)))
	}
	inv.runUnits(commands)
}

package redis

import (
	"context"
	"fmt"
	"slices"

	"github.com/hengedb/henge/internal/feature/update"
	"github.com/hengedb/henge/replication/request"
)

// An operation is one evaluation of a single-key command. Its reply and the key's new state depend only on the
// arguments and the old state. It has no connection and performs no I/O, so it can run on any node, and can run again if
// its result is not committed.
type operation struct {
	*update.State
	ctx     context.Context // ends when nobody waits for the reply
	server  *Server
	command *command
	name    string   // in uppercase
	args    [][]byte // beginning with the key
}

// evaluate runs the command on the state, and returns its reply. An error is returned as a replyError.
func (op *operation) evaluate() any {
	old := op.Value
	reply := op.command.eval(op)

	if op.Value != old && op.Value != nil {
		if err := checkValueSize(len(op.Value.Data), op.MaxValue); err != nil {
			op.Value = old
			return toReplyError(err) + notStored
		}
	}
	if err, failed := reply.(error); failed {
		return toReplyError(err)
	}
	return reply
}

func checkValueSize(size int, limit int64) error {
	if int64(size) > limit {
		return fmt.Errorf("%w: %d bytes; the limit is %d", request.ErrTooLarge, size, limit)
	}
	return nil
}

// call evaluates another command, whose name is args[0], on the same state for a script. The command must have an eval
// function, and is rejected if it uses any other key.
func (op *operation) call(args [][]byte) any {
	name, command, err := op.server.resolveCommand(args)
	if err != nil {
		return err
	}

	// A multi-key command may repeat the key. Check all of its keys before the first part changes the state.
	parts := [][][]byte{args[1:]}
	if command.argsPerKey > 0 {
		parts = slices.Collect(slices.Chunk(args[1:], command.argsPerKey))
	}
	if slices.ContainsFunc(parts, func(part [][]byte) bool { return string(part[0]) != op.Key }) {
		return errorf("unsupported command 'eval': %s uses an undeclared key, but a script may use only the one key in KEYS", name)
	}

	var replies []any
	for _, part := range parts {
		reply := op.nested(name, command, part).evaluate()
		if _, failed := reply.(error); failed || command.argsPerKey == 0 {
			return reply
		}
		replies = append(replies, reply)
	}
	return combineReplies(name, replies)
}

// nested returns the evaluation of another command on the same state.
func (op *operation) nested(name string, command *command, args [][]byte) *operation {
	return &operation{State: op.State, ctx: op.ctx, server: op.server, command: command, name: name, args: args}
}

// combineReplies returns the reply to a multi-key command, given the reply for each key.
func combineReplies(name string, replies []any) any {
	switch name {
	case "MGET":
		return replies
	case "MSET":
		return ok
	}

	sum := 0
	for _, reply := range replies {
		n, _ := reply.(int)
		sum += n
	}
	return sum
}

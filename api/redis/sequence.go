package redis

import (
	"slices"
	"strconv"
	"strings"

	"github.com/hengedb/henge/api/redis/internal/resp"
	"github.com/hengedb/henge/replication/request"
)

// A sequence is the commands of a transaction that use one key. It runs as a single command, whose reply is an array of
// their replies, and so reads its key at most once and writes it at most once. Its arguments are the key, and for each
// command its name, the number of its further arguments, and those:
//
//	GET k; EXPIRE k 60  →  k GET 0 EXPIRE 1 60
//
// A sequence runs in the cheapest way that is atomic, because only an update needs a majority of the primaries:
//
//	commands                                  example          runs like
//	reads                                     GET, TTL         GET
//	writes that need not see the old value    SET, EXPIRE      SET, DEL or EXPIRE
//	reads and TTL renewals                    GET, EXPIRE      GETEX
//	any others                                INCR, EXPIRE     INCR

// sequenceName is not in the command table, and is in lowercase, so no client can send it.
const sequenceName = "sequence"

func sequenceCommand(mode int) *command {
	return &command{mode: mode, eval: (*operation).cmdSequence}
}

// runSequence runs commands whose first argument is the same key, and sets their replies. It returns the invocation
// that holds the memory of those.
func (c *conn) runSequence(steps []*invocation) *invocation {
	seq := &invocation{conn: c, name: sequenceName, args: [][]byte{steps[0].args[0]}}
	for _, step := range steps {
		seq.args = append(seq.args, []byte(step.name), strconv.AppendInt(nil, int64(len(step.args)-1), 10))
		seq.args = append(seq.args, step.args[1:]...)
	}

	seq.command = seq.planSequence(steps)
	seq.run()
	seq.reply = seq.reserveReplies(len(steps))

	replies, isArray := seq.reply.([]any)
	for i, step := range steps {
		step.reply = seq.reply // an error of the whole sequence
		if isArray {
			step.reply = replies[i]
		}
	}
	return seq
}

// planSequence returns the command that runs the steps of the sequence.
func (inv *invocation) planSequence(steps []*invocation) *command {
	mode := modeReadMeta
	for _, step := range steps {
		mode = max(mode, step.command.mode)
	}
	if mode <= modeRead {
		return sequenceCommand(mode)
	}
	if slices.ContainsFunc(steps, (*invocation).needsUpdate) {
		return inv.planUpdate()
	}

	// Apply the unconditional writes to a placeholder, to find the steps that would see more of the old value than that
	// it exists.
	op := inv.newOperation(placeholder())
	hasOldValue := func() bool { return op.Value != nil && op.Value.ID != "" }
	var seesOldExpiry, seesOldValue bool
	for _, step := range steps {
		switch {
		case step.command.mode == modeWrite:
			op.nested(step.name, step.command, step.args).evaluate()
		case !hasOldValue():
		case step.command.mode == modeUpdate: // PERSIST, or EXPIRE with a condition
			seesOldExpiry = true
		default:
			seesOldValue = true
		}
	}

	b, _ := inv.Admin.Bucket(inv.bucket) // a bucket that does not exist is not linearizable
	switch {
	case !seesOldExpiry && !seesOldValue:
		return sequenceCommand(modeWrite)
	case hasOldValue():
		inv.onlyRenews = true
		return sequenceCommand(modeUpdate)
	case seesOldValue || b.Linearizable:
		return inv.planUpdate()
	}

	command := sequenceCommand(modeReadMeta)
	command.run = (*invocation).readThenOverwrite
	return command
}

// needsUpdate reports whether a command is a script, or derives a new value from the old one.
func (inv *invocation) needsUpdate() bool {
	return inv.isScript() || inv.command.mode > modeRead && inv.command.mode != modeWrite && !inv.isRenewal()
}

func (inv *invocation) isScript() bool { return strings.HasPrefix(inv.name, "EVAL") }

// planUpdate returns the command that runs the sequence as an atomic update, unless it is too large to be forwarded.
func (inv *invocation) planUpdate() *command {
	if size, limit := replySize(inv.args), inv.MaxValue()+maxNonValueBytes; size > limit {
		return constantCommand(sequenceSizeError("commands", limit))
	}
	return sequenceCommand(modeUpdate)
}

// splitAdvice ends the error for a sequence that exceeds a limit.
const splitAdvice = "; split the transaction, or use a pipeline without MULTI" + notStored

func sequenceSizeError(what string, limit int64) error {
	return errorf("the transaction's %s for one key exceed %d bytes"+splitAdvice, what, limit)
}

// readThenOverwrite runs a sequence such as PERSIST, SET. Only the replies of its first renewals depend on the old
// value, and like the count of a DEL they come from a read, so that the write needs no majority.
func (inv *invocation) readThenOverwrite() any {
	value, err := inv.Get(inv.Context, string(inv.args[0]), request.ReadOptions{NoValue: true})
	if err != nil && !isMissing(err) {
		return toReplyError(err) + notStored
	}
	replies := inv.newOperation(value.Siblings).evaluate()

	err, _ = inv.writeBlind().(error)
	return replyOrError(replies, err)
}

// reserveReplies charges the replies of a sequence that has run to the memory budget for responses, instead of the
// value that it has read. It returns them, or an error.
func (inv *invocation) reserveReplies(steps int) any {
	replies := inv.reply
	size := replySize(replies)
	if size < inv.replyBytes { // copy the replies, so that they do not retain the whole value
		var err error
		if replies, err = resp.Decode(encodeRESP(replies)); err != nil {
			return toReplyError(err) + mayBeStored
		}
	}
	inv.releaseValues()

	if _, failed := replies.(error); failed || size <= int64(steps)*queuedOverhead {
		return replies
	}
	if err := inv.newReplyReservation().Take(size); err != nil {
		return toReplyError(err) // runQueued adds the outcome
	}
	return replies
}

// cmdSequence evaluates the commands of a sequence in order. As in Redis, one that fails does not undo the others.
func (op *operation) cmdSequence() any {
	old := *op.State
	replies, err := op.evaluateSteps()
	if err != nil {
		*op.State = old
		return err
	}
	return replies
}

func (op *operation) evaluateSteps() (replies []any, err error) {
	limit := op.MaxValue + maxNonValueBytes
	var size int64
	for rest := op.args[1:]; len(rest) > 0; {
		if op.ctx.Err() != nil {
			return nil, replyError(codeTryAgain + " the transaction's commands for one key have timed out" + notStored)
		}
		var step *operation
		if step, rest, err = op.decodeStep(rest); err != nil {
			return nil, err
		}

		reply := step.evaluate()
		replies = append(replies, reply)
		size += replySize(reply)
		if size > limit {
			return nil, sequenceSizeError("replies", limit)
		}
	}
	return replies, nil
}

// decodeStep returns the first command in the arguments of a sequence, and the arguments after it.
func (op *operation) decodeStep(words [][]byte) (step *operation, rest [][]byte, err error) {
	const errMalformed = replyError("ERR cannot decode the forwarded transaction" + notStored)
	if len(words) < 2 {
		return nil, nil, errMalformed
	}
	name := string(words[0])
	count, err := strconv.Atoi(string(words[1]))
	rest = words[2:]
	if err != nil || count < 0 || count > len(rest) {
		return nil, nil, errMalformed
	}

	command, err := op.server.forwardedCommand(name)
	if err != nil {
		return nil, nil, toReplyError(err) + notStored
	}
	return op.nested(name, command, slices.Concat(op.args[:1], rest[:count])), rest[count:], nil
}

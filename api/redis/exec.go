package redis

import (
	"bytes"
	"cmp"
	"slices"
	"strings"
	"sync"
)

// This file runs the queue of a transaction. Commands run in order, except that all those of one key run as a sequence
// (sequence.go) in the place of the first. The commands in between use other keys, so no reply shows the difference.

// keyUse is the position of a key in a transaction's queue. It is small, because a queue can have a million.
type keyUse struct {
	command int32 // index in the queue
	arg     int32 // index in the command's arguments
}

// earlyReply is a command's reply for one of its keys, if a sequence has already computed it.
type earlyReply struct {
	reply any
	isSet bool
}

// runQueued runs the commands of a transaction, and returns the reply to EXEC.
func (inv *invocation) runQueued(queued []queuedCommand) any {
	replies := make([]any, 0, len(queued))
	failed := replyError("")
	mayHaveWritten := false

	var sequences [][]keyUse // those that have yet to run, up to the command at groupedUntil
	groupedUntil := 0
	for i := range queued {
		if i == groupedUntil {
			groupedUntil = nextBarrier(queued, i) + 1
			sequences = inv.groupByKey(queued[:min(groupedUntil, len(queued))], i)
		}
		sequences = inv.runSequencesAt(queued, i, sequences)

		command := queued[i]
		queued[i] = queuedCommand{} // free the arguments together with their reservation
		q := &invocation{conn: inv.conn, command: command.command, name: command.name, args: command.args, argsMem: command.argsMem}
		q.earlyReplies = command.earlyReplies
		q.run()
		q.argsMem.Leave()
		q.recordMetrics()

		if err, is := q.reply.(replyError); is && !isCommandError(err) {
			failed = err
		}
		mayHaveWritten = mayHaveWritten || q.mayHaveWritten()
		replies = append(replies, q.reply)
		inv.replyMem = append(inv.replyMem, q.replyMem...)
		inv.closeAfter = inv.closeAfter || q.closeAfter
	}

	switch {
	case failed == "":
		return replies
	case mayHaveWritten:
		return afterPartialWrite(failed)
	}
	return failed
}

// nextBarrier returns the index of the first command from start on that later commands must not overtake, or the length
// of the queue. Such a command uses the whole bucket or its script cache, or changes the login.
func nextBarrier(queued []queuedCommand, start int) int {
	for i := start; i < len(queued); i++ {
		q := &queued[i]
		usesBucket := q.command.eval == nil && q.command.rights != nil && q.name != "RENAME"
		if usesBucket || q.name == "AUTH" || q.name == "HELLO" {
			return i
		}
	}
	return len(queued)
}

// groupByKey returns the sequences of the commands from start on, in the order in which they begin. A key that is used
// only once needs none.
func (c *conn) groupByKey(queued []queuedCommand, start int) (sequences [][]keyUse) {
	// Determine the buckets again, because a queued AUTH changes the meaning of SELECT.
	var uses []keyUse
	bucket := c.bucket
	for i := start; i < len(queued); i++ {
		q := &queued[i]
		if q.name == "SELECT" {
			if selected, err := c.bucketForDB(q.args[0]); err == nil {
				bucket = selected
			}
		}
		q.bucket = bucket
		uses = q.appendKeyUses(uses, int32(i))
	}

	compareKeys := func(a, b keyUse) int {
		p, q := &queued[a.command], &queued[b.command]
		return cmp.Or(strings.Compare(p.bucket, q.bucket), bytes.Compare(p.args[a.arg], q.args[b.arg]))
	}
	slices.SortFunc(uses, func(a, b keyUse) int { return cmp.Or(compareKeys(a, b), comparePositions(a, b)) })

	// RENAME cannot be evaluated on one key, so it ends the sequences of both of its keys.
	isRename := func(use keyUse) bool { return queued[use.command].name == "RENAME" }
	for len(uses) > 0 {
		n := 1
		for n < len(uses) && compareKeys(uses[0], uses[n]) == 0 && !isRename(uses[0]) && !isRename(uses[n]) {
			n++
		}
		if n > 1 {
			sequences = append(sequences, uses[:n])
		}
		uses = uses[n:]
	}

	slices.SortFunc(sequences, func(a, b []keyUse) int { return comparePositions(a[0], b[0]) })
	return sequences
}

func comparePositions(a, b keyUse) int {
	return cmp.Or(cmp.Compare(a.command, b.command), cmp.Compare(a.arg, b.arg))
}

// appendKeyUses appends the positions of the keys of the command, which has the given index in its queue.
func (q *queuedCommand) appendKeyUses(uses []keyUse, index int32) []keyUse {
	switch {
	case q.name == "RENAME":
		return append(uses, keyUse{index, 0}, keyUse{index, 1})
	case q.command.eval == nil:
		return uses
	case q.command.run != nil: // a script
		if key, err := scriptKey(q.name, q.args); err != nil || len(key) == 0 {
			return uses
		}
		return append(uses, keyUse{index, scriptKeyIndex})
	}

	for arg := 0; arg < len(q.args); arg += q.argsPerKey() {
		uses = append(uses, keyUse{index, int32(arg)})
	}
	return uses
}

// argsPerKey returns the number of arguments that belong to each key of the command.
func (q *queuedCommand) argsPerKey() int { return cmp.Or(q.command.argsPerKey, len(q.args)) }

// runSequencesAt runs the first sequences if they begin with the command at the given index, and returns the others.
// Like the keys of any multi-key command, they run concurrently.
func (inv *invocation) runSequencesAt(queued []queuedCommand, index int, sequences [][]keyUse) [][]keyUse {
	for len(sequences) > 0 && int(sequences[0][0].command) == index {
		n := 1
		steps := len(sequences[0])
		for ; n < min(len(sequences), maxParallelKeys); n++ {
			steps += len(sequences[n])
			if int(sequences[n][0].command) != index || steps > maxSequenceSteps {
				break
			}
		}
		inv.runConcurrently(queued, sequences[:n])
		sequences = sequences[n:]
	}
	return sequences
}

// runConcurrently runs sequences, and records their replies in the queue.
func (inv *invocation) runConcurrently(queued []queuedCommand, sequences [][]keyUse) {
	steps := make([][]*invocation, len(sequences))
	finished := make([]*invocation, len(sequences))
	var running sync.WaitGroup
	for i, uses := range sequences {
		var err error
		if steps[i], err = inv.newSteps(queued, uses); err != nil {
			steps[i] = slices.Repeat([]*invocation{{reply: err}}, len(uses))
		}

		valid := slices.DeleteFunc(slices.Clone(steps[i]), func(step *invocation) bool { return step.reply != nil })
		if len(valid) > 0 {
			running.Go(func() { finished[i] = inv.runSequence(valid) })
		}
	}
	running.Wait()

	for i, uses := range sequences {
		for j, use := range uses {
			queued[use.command].setEarlyReply(int(use.arg), steps[i][j].reply)
		}
		if seq := finished[i]; seq != nil {
			inv.replyMem = append(inv.replyMem, seq.replyMem...)
			inv.closeAfter = inv.closeAfter || seq.closeAfter
		}
	}
}

// maxSequenceSteps bounds the memory of running sequences, which need a few hundred bytes for each command.
const maxSequenceSteps = 100_000

// newSteps returns the commands of a sequence, unless they would take too much memory.
func (c *conn) newSteps(queued []queuedCommand, uses []keyUse) (steps []*invocation, err error) {
	if len(uses) > maxSequenceSteps {
		return nil, errorf("the transaction has %d commands for one key; the limit is %d"+splitAdvice, len(uses), maxSequenceSteps)
	}

	limit := c.MaxValue() + maxNonValueBytes
	var scriptBytes int64 // the queue may have only their digests
	for _, use := range uses {
		step := c.newStep(&queued[use.command], int(use.arg))
		steps = append(steps, step)
		if step.isScript() {
			scriptBytes += replySize(step.args)
		}
		if scriptBytes > limit {
			return nil, sequenceSizeError("commands", limit)
		}
	}
	return steps, nil
}

// newStep returns the part of a queued command that uses the key at the given argument. If it cannot run, its reply is
// the error.
func (c *conn) newStep(q *queuedCommand, arg int) *invocation {
	step := &invocation{conn: c, command: q.command, name: q.name, args: q.args}
	err := c.authorize(q.name, c.bucket, q.command)
	switch {
	case err != nil:
	case step.isScript():
		step.args, err = step.resolveScript()
	default:
		step.args = q.args[arg : arg+q.argsPerKey()]
	}

	if err != nil {
		step.reply = toReplyError(err)
	}
	return step
}

func (q *queuedCommand) setEarlyReply(arg int, reply any) {
	if q.earlyReplies == nil {
		q.earlyReplies = make([]earlyReply, len(q.args)/q.argsPerKey())
	}
	q.earlyReplies[arg/q.argsPerKey()] = earlyReply{reply: reply, isSet: true}
}

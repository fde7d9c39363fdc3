package redis

import (
	"bytes"
	"slices"
	"strings"

	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/api/redis/internal/resp"
	"github.com/hengedb/henge/api/redis/internal/script"
)

// A script is one operation on its key. The node that receives it replaces a digest by the source, so the key's
// coordinator can run it without a lookup.

const errNoScript = replyError("NOSCRIPT No matching script. Please use EVAL.")

func errScriptsDisabled(name string) error {
	return errorf("unsupported command '%s': the operator has disabled scripts", strings.ToLower(name))
}

// runScript implements EVAL, EVALSHA and their read-only forms on the node that receives them.
func (inv *invocation) runScript() any {
	args, err := inv.resolveScript()
	if err != nil {
		return err
	}

	// Restore the arguments afterwards, because a read-only command may run again.
	original := inv.args
	defer func() { inv.args = original }()
	inv.args = args

	if inv.command.mode == modeRead {
		return inv.reserveScriptReply(inv.readKey())
	}
	return inv.reserveScriptReply(inv.readModifyWrite())
}

// resolveScript returns the arguments with which cmdEval evaluates the command.
func (inv *invocation) resolveScript() ([][]byte, error) {
	if inv.DisableScripts {
		return nil, errScriptsDisabled(inv.name)
	}
	key, err := scriptKey(inv.name, inv.args)
	if err != nil {
		return nil, err
	}

	var program *script.Program
	if strings.HasPrefix(inv.name, "EVALSHA") {
		program, err = inv.findScript(inv.args[0])
	} else {
		program, err = inv.compileScript(inv.Context, inv.bucket, inv.args[0])
	}
	if err != nil {
		return nil, err
	}
	return slices.Concat([][]byte{key, []byte(program.Source)}, inv.args[1:]), nil
}

// scriptKeyIndex is the position of the key in the arguments of EVAL.
const scriptKeyIndex = 2

// scriptKey returns the key that a script declares. If there is none, it returns the empty key, which cannot exist.
func scriptKey(name string, args [][]byte) ([]byte, error) {
	count, err := parseInteger(args[1])
	switch {
	case err != nil:
		return nil, err
	case count < 0:
		return nil, errorf("Number of keys can't be negative")
	case count > int64(len(args)-scriptKeyIndex):
		return nil, errorf("Number of keys can't be greater than number of args")
	case count > 1:
		return nil, errorf("unsupported command '%s': the script has %d keys, but a script may use only one key; see %s", strings.ToLower(name), count, docsURL)
	case count == 0:
		return []byte{}, nil
	}
	return args[scriptKeyIndex], nil
}

// reserveScriptReply charges a reply to the memory budget for responses, since a script can return more than it reads.
func (inv *invocation) reserveScriptReply(reply any) any {
	size := replySize(reply)
	if size <= max(inv.replyBytes, resp.FirstPiece) {
		return reply
	}

	inv.releaseValues()
	if err := inv.newReplyReservation().Take(size); err != nil {
		if inv.command.mode == modeRead {
			return err
		}
		return toReplyError(err) + mayBeStored
	}
	inv.replyBytes = size
	return reply
}

// replySize estimates the memory of a reply.
func replySize(reply any) int64 {
	size := int64(resp.ArgumentSize)
	switch reply := reply.(type) {
	case []byte:
		size += int64(len(reply))
	case string:
		size += int64(len(reply))
	case status:
		size += int64(len(reply))
	case error:
		size += int64(len(reply.Error()))
	case []any:
		for _, element := range reply {
			size += replySize(element)
		}
	case fields:
		return replySize([]any(reply))
	case [][]byte:
		for _, element := range reply {
			size += resp.ArgumentSize + int64(len(element))
		}
	}
	return size
}

// cmdEval evaluates a script. The arguments are those that resolveScript has prepared: the key, the source, the number of
// keys, the keys, and ARGV. Unlike in Redis, a script that fails changes nothing.
func (op *operation) cmdEval() any {
	if op.server.DisableScripts {
		return errScriptsDisabled(op.name)
	}
	program, err := op.server.compileScript(op.ctx, op.Bucket, op.args[1])
	if err != nil {
		return err
	}

	keyCount := 1
	if string(op.args[2]) == "0" {
		keyCount = 0
	}
	old := *op.State
	reply, err := op.server.scriptEngine.Run(op.ctx, program, script.Input{
		Keys: op.args[3 : 3+keyCount],
		Args: op.args[3+keyCount:],
		Call: func(args [][]byte) (any, int) { return op.callFromScript(program, args), op.commandWork() },
	})
	if err != nil {
		*op.State = old
		return replyError(err.Error())
	}

	if size, limit := replySize(reply), op.MaxValue+maxNonValueBytes; size > limit {
		*op.State = old
		return errorf("the script's reply has %d bytes; the limit is %d", size, limit)
	}
	if returned, isError := reply.(error); isError {
		return replyError(returned.Error())
	}
	return reply
}

// callFromScript implements redis.call. It needs no check of rights, because the script's own command requires all
// those that it allows.
func (op *operation) callFromScript(program *script.Program, args [][]byte) any {
	name, command, err := op.server.resolveCommand(args)
	switch {
	case name == "":
		return err
	case err != nil:
		return errorf("Wrong number of args calling Redis command from script")
	case name == "TIME":
		return timeReply(op.Now)
	case name == "PING" && len(args) == 1:
		return status("PONG")
	case name == "PING" || name == "ECHO":
		return args[1]
	case command.run != nil:
		return errorf("This Redis command is not allowed from script")
	case command.mode > modeRead && (op.command.mode == modeRead || program.ReadOnly):
		return errorf("Write commands are not allowed from read-only scripts.")
	}
	return op.call(args)
}

// commandWork estimates the cost of a command on the current value, as the number of bytes that take as long to copy.
func (op *operation) commandWork() int {
	if op.Value == nil {
		return 0
	}
	return len(op.Value.Data)
}

// cmdScript implements SCRIPT LOAD, EXISTS and FLUSH.
func (inv *invocation) cmdScript() any {
	subcommand := string(bytes.ToLower(inv.args[0]))
	args := inv.args[1:]
	switch {
	case inv.DisableScripts:
		return errScriptsDisabled(inv.name)
	case subcommand == "load" && len(args) == 1:
		return replyOrError(script.Digest(args[0]), inv.loadScript(args[0]))
	case subcommand == "exists" && len(args) > 0:
		return inv.scriptsExist(args)
	case subcommand == "load" || subcommand == "exists":
		return errorf("wrong number of arguments for 'script|%s' command", subcommand)
	case subcommand != "flush":
		return errorf("unsupported command 'script': the subcommands are LOAD, EXISTS and FLUSH; see %s", docsURL)
	}

	if _, rest := parseOptions(args, "SYNC ASYNC"); len(rest) > 0 || len(args) > 1 {
		return errorf("SCRIPT FLUSH only support SYNC|ASYNC option")
	}
	if err := inv.judge(inv.name, inv.bucket, access.Write); err != nil {
		return err
	}
	return replyOrError(ok, inv.flushScripts())
}

func (inv *invocation) scriptsExist(digests [][]byte) any {
	const maxDigests = 1000 // each may cost a request to every node
	if len(digests) > maxDigests {
		return errorf("SCRIPT EXISTS has %d digests; the limit is %d", len(digests), maxDigests)
	}

	replies := make([]any, len(digests))
	for i, digest := range digests {
		replies[i] = 0
		if _, err := inv.findScript(digest); err == nil {
			replies[i] = 1
		}
	}
	return replies
}

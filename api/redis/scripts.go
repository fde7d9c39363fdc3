package redis

import (
	"bytes"
	"crypto/sha1"
	"fmt"
	"strings"
)

// There is no Lua interpreter. Clients that take a lock with SET NX release it with a script, however, and could
// otherwise never release it. That one script, a compare-and-delete, is recognized and runs as a conditional write.

// unlockScript is the usual form of the script, as normalized by isUnlockScript.
const unlockScript = `ifredis.call("get",keys[1])==argv[1]thenreturnredis.call("del",keys[1])elsereturn0end`

// isUnlockDigest reports whether digest is the SHA-1 of the script in phpredis or redis-py. The list is fixed because a
// script cache would have to be shared by all nodes behind a load balancer.
func isUnlockDigest(digest string) bool {
	return digest == "b70c2384248f88e6b75b9f89241a180f856ad852" || digest == "c3f8721cbb97f72bc19e972846bd7aaf91901658"
}

func scriptDigest(script []byte) string { return fmt.Sprintf("%x", sha1.Sum(script)) }

func isUnlockScript(script []byte) bool {
	const maxLen = 1024
	normalize := strings.NewReplacer(" ", "", "\t", "", "\r", "", "\n", "", ";", "", "'", `"`).Replace
	return len(script) <= maxLen && (isUnlockDigest(scriptDigest(script)) || strings.EqualFold(normalize(string(script)), unlockScript))
}

// resolveScript reduces the arguments of EVAL or EVALSHA to the key and its expected value, or rejects the script.
func (inv *invocation) resolveScript() error {
	switch {
	case inv.name == "EVALSHA" && !isUnlockDigest(string(bytes.ToLower(inv.args[0]))):
		return replyError("NOSCRIPT No matching script. Please use EVAL.")
	case inv.name == "EVAL" && !isUnlockScript(inv.args[0]):
		return unsupported(inv.name)
	case len(inv.args) != 4 || string(inv.args[1]) != "1":
		return errorf("the compare-and-delete script takes one key and one argument")
	}
	inv.args, inv.key = inv.args[2:], inv.args[2]
	return nil
}

func (op *operation) cmdCompareAndDelete() any {
	if isHash(op.Value) {
		return errWrongType
	}
	if op.Value == nil || !bytes.Equal(op.Value.Data, op.args[1]) {
		return 0
	}
	return op.cmdDel()
}

// cmdScript implements SCRIPT LOAD for the scripts that EVALSHA knows already.
func (inv *invocation) cmdScript() any {
	if digest := scriptDigest(inv.args[len(inv.args)-1]); len(inv.args) == 2 && bytes.EqualFold(inv.args[0], []byte("LOAD")) && isUnlockDigest(digest) {
		return digest
	}
	return unsupported(inv.name)
}

package redis_test

import (
	"fmt"
	"strings"
	"testing"
)

// The script with which phpredis releases a session lock, and its SHA-1.
const (
	unlockScript = `if redis.call("get",KEYS[1]) == ARGV[1] then return redis.call("del",KEYS[1]) else return 0 end`
	unlockDigest = "b70c2384248f88e6b75b9f89241a180f856ad852"
)

// Only the holder of a lock releases it, and no other script is mistaken for the one that does.
func TestEval_CompareAndDelete(t *testing.T) {
	n := openWithLongTimeout(t)
	c := n.login(n.root)
	respelled := strings.NewReplacer(" ", "\n\t", `"get"`, "'GET'").Replace(unlockScript)
	for _, step := range []string{
		"SET lock mine NX EX 9999|+OK", "EVALSHA " + unlockDigest + " 1 lock theirs|:0", "GET lock|mine",
		"EVAL " + strings.Replace(respelled, "==", "~=", 1) + " 1 lock theirs|-ERR unsupported command 'eval': there is no Lua interpreter",
		"EVALSHA 0123 1 lock mine|-NOSCRIPT", "EVALSHA " + unlockDigest + " 2 lock mine|-ERR the compare-and-delete script takes one key",
		"SCRIPT LOAD return|-ERR unsupported", "GET lock|mine",
		"EVAL " + respelled + " 1 lock mine|:1", "GET lock|nil", "EVALSHA " + unlockDigest + " 1 lock mine|:0",
	} {
		command, want, _ := strings.Cut(step, "|")
		c.expect(command, want)
	}
}

// A release that races with a takeover never deletes the new holder's lock.
func TestEval_ReleaseRacesWithSet(t *testing.T) {
	n := openWithLongTimeout(t)
	clients := []*client{n.login(n.root), n.login(n.root)}
	for i := range 100 {
		key := fmt.Sprint("lock", i)
		clients[0].expect("SET "+key+" old", "+OK")
		replies := raceCommands(clients, "EVALSHA "+unlockDigest+" 1 "+key+" old", "SET "+key+" new")
		if got := clients[0].do("GET " + key); got != "new" {
			t.Fatalf("the key holds %s after the replies %q", got, replies)
		}
	}
}

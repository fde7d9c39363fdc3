package redis_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

const wrongType = "-WRONGTYPE Operation against a key holding the wrong kind of value"

// Concurrent writes to different fields, through different nodes, are all kept.
func TestHash_ConcurrentFields(t *testing.T) {
	clients := dialEach(t, openCluster(t), 3)
	clients[0].expect("HSET h first 1", ":1")

	acknowledged := []string{"first"}
	for round := range 20 {
		var commands []string
		for i := range clients {
			commands = append(commands, fmt.Sprintf("HSET h %d.%d 1", round, i))
		}
		for i, reply := range raceCommands(clients, commands...) {
			if reply == ":1" {
				acknowledged = append(acknowledged, fmt.Sprintf("%d.%d", round, i))
			}
		}
	}

	if len(acknowledged) <= 21 {
		t.Errorf("only %d writes were acknowledged, so none of them may have been concurrent", len(acknowledged))
	}
	for _, field := range acknowledged {
		clients[1].expect("HGET h "+field, "1")
	}
}

// A write that exceeds a limit names it, and leaves the hash as it was.
func TestHash_Limits(t *testing.T) {
	n := openWithLongTimeout(t)
	c := n.login(n.root)

	half := strings.Repeat("x", 1<<19)
	c.expect("HSET big a "+half, ":1")
	c.expect("HSET big small 1 b "+half, "-ERR value too large: the hash has 1048603 bytes as JSON; the limit is 1048576; not stored")
	c.expect("HKEYS big", "[a]")
	c.expect("HMGET big a a a", "-ERR the reply would have 1572864 bytes")

	var command strings.Builder
	for i := range 10_000 {
		fmt.Fprintf(&command, " %d 1", i)
	}
	c.expect("HSET wide"+command.String(), ":10000")
	c.expect("HINCRBY wide another 1", "-ERR value too large: the hash has 10001 fields; the limit is 10000; not stored")
	c.expect("HINCRBY wide 0 1", ":2")
}

// HTTP clients read and write a hash as JSON. One that stores something else causes errors, but no data is replaced.
func TestHash_OverHTTP(t *testing.T) {
	n := openWithLongTimeout(t)
	c := n.login(n.root)

	c.expect("HSET h name alice avatar \xff\xd8", ":2")
	if got, want := string(n.request("GET", "/v1/buckets/b/keys/h", "")), `{"avatar":"base64:/9g=","name":"alice"}`; got != want {
		t.Errorf("HTTP returned %s, want %s", got, want)
	}

	asHash := henge.WriteOptions{ContentType: "application/vnd.henge.hash+json"}
	must.Get(n.Bucket("b").Put(t.Context(), "h", []byte(`{ "name": "bob" }`), asHash))(t)
	c.expect("HGETALL h", "[name bob]")

	must.Get(n.Bucket("b").Put(t.Context(), "h", []byte(`{"age":7}`), asHash))(t)
	c.expect("HSET h name carol", "-ERR the value has the content type of a hash, but is not a valid hash")
	c.expect("DEL h", ":1")
}

// WRONGTYPE is the result of one command, and not a failure of the transaction.
func TestHash_WrongTypeInMulti(t *testing.T) {
	n := openWithLongTimeout(t)
	c := n.login(n.root)

	c.expect("MULTI", "+OK")
	c.expect("HSET h f 1", "+QUEUED")
	c.expect("INCR h", "+QUEUED")
	c.expect("EXEC", "[:1 "+wrongType+"]")
}

// A write to the source that races with RENAME ends up in one of the two keys.
func TestRename_KeepsConcurrentWrite(t *testing.T) {
	clients := dialEach(t, openCluster(t), 2)

	for i := range 50 {
		from, to := fmt.Sprint("from", i), fmt.Sprint("to", i)
		clients[0].expect("HSET "+from+" old 1", ":1")
		replies := raceCommands(clients, "RENAME "+from+" "+to, "HSET "+from+" new 1")

		copies := clients[0].do("HEXISTS "+from+" new") + clients[0].do("HEXISTS "+to+" new")
		if replies[1] == ":1" && copies == ":0:0" {
			t.Fatalf("round %d: the field was lost after the replies %q", i, replies)
		}
	}
}

func TestMSetNX_SeveralKeys(t *testing.T) {
	n := openWithLongTimeout(t)
	c := n.login(n.root)

	c.expect("MSETNX a 1 b 2", "-ERR unsupported command 'msetnx': there are no atomic operations on several keys")
	c.expect("EXISTS a b", ":0")
}

func TestTime_IsUnixTime(t *testing.T) {
	n := openWithLongTimeout(t)
	c := n.login(n.root)

	before := time.Now().Add(-time.Minute) // the cluster's clock need not be exactly the system's
	parts := strings.Fields(strings.Trim(c.do("TIME"), "[]"))
	seconds := must.Get(strconv.ParseInt(parts[0], 10, 64))(t)
	micros := must.Get(strconv.Atoi(parts[1]))(t)

	if at := time.Unix(seconds, 0); at.Before(before) || time.Until(at) > time.Minute || micros >= 1e6 {
		t.Errorf("TIME returned %v at %v", parts, time.Now())
	}
}

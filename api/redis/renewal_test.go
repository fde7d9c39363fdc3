package redis_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
)

// raceCommands sends each command on a separate client before it reads any reply.
func raceCommands(clients []*client, commands ...string) (replies []string) {
	for i, command := range commands {
		clients[i].send(command)
	}
	for i := range commands {
		replies = append(replies, clients[i].readReply())
	}
	return replies
}

func dialEach(t *testing.T, nodes []*henge.Node, count int) (clients []*client) {
	t.Helper()
	for i := range count {
		clients = append(clients, dial(t, nodes[i%len(nodes)]))
	}
	return clients
}

// The rate limiter "if INCR k == 1: EXPIRE k", from eight clients through three nodes, leaves no key without a TTL.
func TestRenewal_RateLimiter(t *testing.T) {
	must.SkipUnlessLong(t)
	keys := 300
	if must.IsLong(t) {
		keys = 1000
	}
	nodes := openCluster(t)
	dial(t, nodes[0]).do("SET first 1") // creates the bucket
	var clients []*client
	persistent := 0
	for i := range keys {
		if i%100 == 0 { // reconnect before the clients' deadline passes
			clients = dialEach(t, nodes, 8)
		}
		key := fmt.Sprint("visitor", i)
		order := slices.Concat(clients[i%8:], clients[:i%8])
		for _, c := range order {
			c.send("INCR " + key)
		}
		var first []*client
		for _, c := range order {
			if c.readReply() == ":1" {
				c.send("EXPIRE " + key + " 600")
				first = append(first, c)
			}
		}
		for _, c := range first {
			if got := c.readReply(); got != ":1" {
				t.Fatalf("EXPIRE %s: got %s", key, got)
			}
		}
		if len(first) > 0 && clients[0].do("TTL "+key) == ":-1" {
			persistent++
		}
	}
	if persistent > 0 {
		t.Errorf("%d of %d keys have no TTL", persistent, keys)
	}
}

// Two concurrent commands have the result of one of their serial orders.
func TestRenewal_ConcurrentCommands(t *testing.T) {
	nodes := openCluster(t)
	for _, tc := range []struct {
		setup, a, b string
		want        []string // the replies to a and b, the value, and the TTL in thousands of seconds or "none"
	}{
		{"SET K 1", "INCR K", "EXPIRE K 5500", []string{":2 :1 2 5"}},
		{"SET K 1", "APPEND K x", "EXPIRE K 5500", []string{":2 :1 1x 5"}},
		{"SET K 1 EX 1500", "SET K 2 KEEPTTL", "EXPIRE K 5500", []string{"+OK :1 2 5"}},
		{"SET K 1 EX 1500", "INCR K", "PERSIST K", []string{":2 :1 2 none"}},
		{"SET K 1", "INCR K", "GETEX K EX 5500", []string{":2 1 2 5", ":2 2 2 5"}},
		{"SET K 1", "SET K 2", "GETEX K EX 5500", []string{"+OK 1 2 none", "+OK 2 2 5"}},
		{"SET K 1", "EXPIRE K 1500 NX", "EXPIRE K 5500 NX", []string{":1 :0 1 1", ":0 :1 1 5"}},
		{"SET K 1 EX 1500", "EXPIRE K 3500 GT", "EXPIRE K 5500 GT", []string{":1 :1 1 5", ":0 :1 1 5"}},
		{"SET K 1 EX 1500", "PERSIST K", "PERSIST K", []string{":1 :0 1 none", ":0 :1 1 none"}},
	} {
		t.Run(tc.a+" and "+tc.b, func(t *testing.T) {
			clients := dialEach(t, nodes, 2)
			for i := range seeds.Count(t, 50) {
				withKey := func(command string) string { return strings.Replace(command, " K", fmt.Sprint(" k", i), 1) }
				clients[0].do(withKey(tc.setup))
				got := append(raceCommands(clients, withKey(tc.a), withKey(tc.b)), clients[0].do(withKey("GET K")), "none")
				if ttl := clients[0].do(withKey("TTL K")); ttl != ":-1" {
					got[3] = ttl[1:2]
				}
				if !slices.Contains(tc.want, strings.Join(got, " ")) {
					t.Errorf("got %q, want one of %q", got, tc.want)
				}
			}
		})
	}
}

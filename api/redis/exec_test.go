package redis_test

import (
	"bufio"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
)

// exec runs commands, which are separated by "|", in a transaction, and returns the reply to EXEC.
func (c *client) exec(commands string) string {
	c.t.Helper()
	queued := strings.Split(commands, "|")
	c.send(slices.Concat([]string{"MULTI"}, queued, []string{"EXEC"})...)
	for range 1 + len(queued) {
		c.readReply()
	}
	return c.readReply()
}

func dialLab(t *testing.T, l *lab.Lab, n *lab.Node) *client {
	t.Helper()
	conn := must.Get(l.Net.Host("client").Dial(t.Context(), n.RedisAddr()))(t)
	t.Cleanup(func() { _ = conn.Close() }) // the node may have closed it
	return &client{conn, t, bufio.NewReader(conn)}
}

// testOnThreeNodes calls f with a client of each of three nodes.
func testOnThreeNodes(t *testing.T, f func(t *testing.T, l *lab.Lab, clients []*client)) {
	t.Helper()
	lab.Test(t, lab.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *lab.Lab) {
		var clients []*client
		for _, n := range l.Nodes() {
			c := dialLab(t, l, n)
			c.expect("SET creates-bucket 1", "+OK")
			clients = append(clients, c)
		}
		f(t, l, clients)
	})
}

// raceExec runs the same transaction on all clients at once.
func raceExec(clients []*client, commands string) []string {
	replies := make([]string, len(clients))
	var wg sync.WaitGroup
	for i, c := range clients {
		wg.Go(func() { replies[i] = c.exec(commands) })
	}
	wg.Wait()
	return replies
}

// Of three clients that read and delete a one-time code at once, exactly one gets it, whatever comes in between.
func TestExec_OneTimeCode(t *testing.T) {
	testOnThreeNodes(t, func(t *testing.T, _ *lab.Lab, clients []*client) {
		for _, commands := range []string{
			"GET code|DEL code",
			"GET code|SET other 1|PING|GET third|DEL code",
			"MGET other code|DEL third code",
			"GET code|SELECT 1|SET code 1|SELECT 0|DEL code",
			"GET code|RENAME none other|DEL code",
			"GET code|EXPIRE code 0",
			"GET code|SET code used",
			"EVAL_RO return(redis.call('GET',KEYS[1])) 1 code|DEL code",
		} {
			for round := range 3 {
				clients[round].expect("SET code secret", "+OK")
				replies := fmt.Sprint(raceExec(clients, commands))
				if strings.Count(replies, "secret") != 1 {
					t.Errorf("%s: %s", commands, replies)
				}
			}
		}
	})
}

// raceIncrements runs a transaction with two increments of k on all clients at once, and fails if another comes between them.
func raceIncrements(t *testing.T, clients []*client) {
	t.Helper()
	for _, reply := range raceExec(clients, "INCR k|GET other|INCR k|EXPIRE k 60 NX") {
		var first, second int
		if _, err := fmt.Sscanf(reply, "[:%d nil :%d", &first, &second); err != nil || second != first+1 {
			t.Fatalf("got %s", reply)
		}
	}
}

// No other client's increment comes between those of a transaction, and none fails on a contended key.
func TestExec_ContendedKey(t *testing.T) {
	testOnThreeNodes(t, func(t *testing.T, l *lab.Lab, clients []*client) {
		clients = append(clients, dialLab(t, l, l.Nodes()[0]), dialLab(t, l, l.Nodes()[1]))
		const rounds = 10
		for range rounds {
			raceIncrements(t, clients)
		}

		clients[0].expect("GET k", fmt.Sprint(2*rounds*len(clients)))
		if sumCounters(t, l.Nodes(), "henge_updates_total") == 0 {
			t.Error("the coordinators have evaluated no updates")
		}
	})
}

// The same holds if no coordinator can queue the transactions, because their bucket does not exist yet.
func TestExec_ContendedKeyWithoutQueue(t *testing.T) {
	testOnThreeNodes(t, func(t *testing.T, l *lab.Lab, clients []*client) {
		for db := 1; db <= 5; db++ {
			for _, c := range clients {
				c.expect(fmt.Sprint("SELECT ", db), "+OK")
			}
			raceIncrements(t, clients)
			clients[0].expect("GET k", fmt.Sprint(2*len(clients)))
		}

		if queued := sumCounters(t, l.Nodes(), "henge_updates_total"); queued > 0 {
			t.Errorf("the coordinators have evaluated %d updates", queued)
		}
	})
}

// A key does not expire between the commands of a transaction, which would leave a rate limit without a TTL.
func TestExec_NoExpiryInBetween(t *testing.T) {
	testOnThreeNodes(t, func(t *testing.T, l *lab.Lab, clients []*client) {
		for _, pair := range [][2]int{{0, 1}, {0, 2}, {1, 2}} {
			l.Net.SetDistance(l.Names()[pair[0]], l.Names()[pair[1]], 10*time.Millisecond)
		}

		c := clients[0]
		for left := 5; left < 100; left += 5 {
			c.expect(fmt.Sprint("SET k 0 PX ", left), "+OK")
			c.exec("SET k 0 PX 60000 NX|INCR k")
			if c.do("TTL k") == ":-1" {
				t.Fatalf("a key with %d ms left has lost its TTL", left)
			}
		}
	})
}

// Another client never sees the value of a SET without the TTL of the EXPIRE that follows it, or the gap after a DEL.
func TestExec_PlainWritesAreOneWrite(t *testing.T) {
	testOnThreeNodes(t, func(t *testing.T, l *lab.Lab, clients []*client) {
		clients[0].expect("SET k v EX 100", "+OK")
		done := make(chan struct{})
		go func() {
			defer close(done)
			for range 10 {
				if got := clients[0].exec("DEL k|SET k v|SET other 1|EXPIRE k 100"); got != "[:1 +OK +OK :1]" {
					t.Errorf("got %s", got)
				}
			}
		}()

		for isRunning := true; isRunning; {
			select {
			case <-done:
				isRunning = false
			default:
				clients[1].expect("TTL k", ":100")
			}
		}
		if queued := sumCounters(t, l.Nodes(), "henge_updates_total"); queued > 0 {
			t.Errorf("the coordinators have evaluated %d updates", queued)
		}
	})
}

// A transaction of puts, deletes and renewals needs no majority of the primaries. One that must see the old value fails
// without it, and stores nothing.
func TestExec_MinorityOfPrimaries(t *testing.T) {
	lab.Test(t, lab.Options{Nodes: 5, Seed: 1}, func(t *testing.T, l *lab.Lab) {
		node := l.Nodes()[0].Process()
		must.Get(node.CreateBucket(t.Context(), "redis", henge.BucketChange{Policy: new("lww")}))(t)
		var names []string
		for _, n := range must.Get(node.Explain(t.Context(), "redis", "k"))(t).Preference {
			names = append(names, n.Name)
		}
		time.Sleep(time.Second) // for all nodes to learn of the bucket
		l.Net.Split(names[:2], names[2:])
		time.Sleep(time.Minute)

		c := dialLab(t, l, l.Node(names[2]))
		for _, step := range [][2]string{
			{"DEL k|SET k v|EXPIRE k 100|TTL k", "[:0 +OK :1 :100]"},
			{"EXPIRE k 50|EXPIRE k 60", "[:1 :1]"},
			{"GET k|TTL k|EXPIRE k 70 GT|TTL k", "[v :60 :1 :70]"},
			{"PERSIST k|SET k w|EXPIRE k 80 NX", "[:1 +OK :1]"},
			{"GET k|DEL k", "-TRYAGAIN"},
			{"GET k|TTL k", "[w :80]"},
			{"EXPIRE k 10|DEL k|DEL k", "[:1 :1 :0]"},
			{"EXPIRE k 10|EXPIRE k 20", "[:0 :0]"},
			{"EXPIRE k x|SET k v FOO", "[-ERR value is not an integer or out of range -ERR syntax error]"},
		} {
			if got := c.exec(step[0]); !strings.HasPrefix(got, step[1]) {
				t.Errorf("%s: got %s, want %s", step[0], got, step[1])
			}
		}
	})
}

// Commands on one key do not overtake those that use it without naming it first, or that change its bucket.
func TestExec_Barriers(t *testing.T) {
	n := openWithLongTimeout(t)
	c := n.login(n.root)
	for _, step := range [][2]string{
		{"SET k 1|KEYS *|DEL k|DBSIZE", "[+OK [k] :1 :0]"},
		{"SET k 1|FLUSHDB|GET k", "[+OK +OK nil]"},
		{"SET k 1|GET l|RENAME k l|GET k|GET l", "[+OK nil +OK nil 1]"},
		{"SET k 1|AUTH other " + n.root + "|GET k", "[+OK +OK nil]"},
	} {
		if got := c.exec(step[0]); got != step[1] {
			t.Errorf("%s: got %s, want %s", step[0], got, step[1])
		}
	}
}

// The commands of a key that are too large to run atomically all fail, and store nothing.
func TestExec_SequenceLimits(t *testing.T) {
	n := openWithLongTimeout(t)
	n.request("PUT", "/v1/cluster/settings", `{"max_value_bytes":100000}`)
	c := n.login(n.root)
	value := strings.Repeat("v", 90_000)
	c.expect("SET k "+value, "+OK")
	digest := c.do("SCRIPT LOAD --" + value[:30_000])

	for commands, want := range map[string]string{
		strings.Repeat("GET k|", 20):                   "replies for one key exceed",
		strings.Repeat("SET k "+value+" XX|", 20):      "commands for one key exceed",
		strings.Repeat("EVALSHA "+digest+" 1 k|", 50):  "commands for one key exceed",
		"EXISTS" + strings.Repeat(" k", 100_000) + "|": "100001 commands for one key",
	} {
		if got := c.exec(commands + "DEL k"); !strings.Contains(got, want) || !strings.HasSuffix(got, "; not stored]") {
			t.Errorf("%.30s: got %.200s, want %q", commands, got, want)
		}
		c.expect("STRLEN k", ":90000")
	}
}

package redis_test

import (
	"bufio"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/lab"
)

// MSET and MGET keep the order of their arguments, although only some keys run in units.
func TestUnits_MixedKeys(t *testing.T) {
	n := openWithLongTimeout(t)
	c := n.login(n.root)
	c.expect("HSET hash field value", ":1")

	// The last of 1,100 pairs repeats the first key.
	var pairs, keys, values []string
	for i := range 1099 {
		pairs = append(pairs, fmt.Sprintf("k%d v%d", i, i))
		keys = append(keys, fmt.Sprintf("k%d", i))
		values = append(values, fmt.Sprintf("v%d", i))
	}
	values[0] = strings.Repeat("x", 5000)
	c.expect("MSET "+strings.Join(pairs, " ")+" k0 "+values[0], "+OK")
	c.expect("MGET "+strings.Join(keys, " "), "["+strings.Join(values, " ")+"]")

	c.expect("MSET k1 a k2 b k1 c", "+OK")
	c.expect("MGET k1 hash missing k2 k1", "[c nil nil b c]")
}

// expectPipeline sends commands in one write. Each step is a command, "|" and a prefix of its reply.
func (c *client) expectPipeline(steps ...string) {
	c.t.Helper()
	commands := make([]string, len(steps))
	replies := make([]string, len(steps))
	for i, step := range steps {
		commands[i], replies[i], _ = strings.Cut(step, "|")
	}

	c.send(commands...)
	for i, want := range replies {
		if got := c.readReply(); !strings.HasPrefix(got, want) {
			c.t.Fatalf("%.40s: got %.80q, want %.80q", commands[i], got, want)
		}
	}
}

func TestUnits_MixedPipeline(t *testing.T) {
	n := openWithLongTimeout(t)
	c := n.login(n.root)
	large := strings.Repeat("x", 5000)
	c.expectPipeline("SET a 1|+OK", "SET absent 1 XX|nil", "SETEX b 1000 2|+OK", "SET large "+large+"|+OK", "HSET hash f v|:1")
	c.expectPipeline("GET a|1", "GET large|"+large, "GET hash|-WRONGTYPE", "GET absent|nil", "GET $|nil", "GET b|2", "PERSIST b|:1")
	c.expectPipeline("SET a 3|+OK", "GET b|2", "SET b 4|+OK", "SET a 5|+OK", "INCR a|:6", "GET a|6", "GET b|4")
	c.expectPipeline("SET a 7|+OK", "SET b 8 EX 0|-ERR invalid expire", "SET c 9 PX 1|+OK", "GET a|7", "GET b|4")
	c.expectPipeline("SET a 1|+OK", "SET b 2|+OK", "SELECT 1|+OK", "GET a|nil", "GET b|nil", "SELECT 0|+OK", "GET a|1", "GET b|2")
	c.expectPipeline("MULTI|+OK", "SET a 3|+QUEUED", "SET b 4|+QUEUED", "DISCARD|+OK", "GET a|1", "GET b|2")

	// Complete commands do not wait for the rest of a partial one.
	must.Get(fmt.Fprint(c, "GET a\r\nGET b\r\n*2\r\n$3\r\nGE"))(t)
	if got := c.readReply() + c.readReply(); got != "12" {
		t.Errorf("replies before a partial command: %q", got)
	}
}

func TestUnits_PipelineRights(t *testing.T) {
	n := openWithLongTimeout(t)
	writer := n.login(n.putToken("writer", `{"rights":[{"bucket":"b","can":["write"]}]}`))
	reader := n.login(n.putToken("reader", `{"rights":[{"bucket":"b","can":["read"]}]}`))
	writer.expectPipeline("SET a 1|+OK", "SET b 2|+OK", "GET c|-NOPERM", "GET d|-NOPERM")
	reader.expectPipeline("SET a 3|-NOPERM", "SET b 4|-NOPERM", "GET a|1", "GET b|2")
}

// sumCounters returns the total of a counter over all nodes and labels.
func sumCounters(t *testing.T, nodes []*lab.Node, name string) (total int) {
	t.Helper()
	for _, n := range nodes {
		for _, family := range must.Get(n.Process().Metrics().Gather())(t) {
			for _, series := range family.GetMetric() {
				if family.GetName() == name {
					total += int(series.GetCounter().GetValue())
				}
			}
		}
	}
	return total
}

// Alone, each of these commands needs at least one message. So does a late unit, which virtual time rules out.
func TestUnits_PipelineSharesMessages(t *testing.T) {
	lab.Test(t, lab.Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *lab.Lab) {
		conn := must.Get(l.Net.Host("client").Dial(t.Context(), l.Node("n1").RedisAddr()))(t)
		defer func() { must.Do(t, conn.Close()) }()
		c := &client{conn, t, bufio.NewReader(conn)}
		c.expect("SET create bucket", "+OK")
		time.Sleep(time.Second) // until all nodes know the bucket

		const commands = 300
		for _, format := range []string{"GET k%d|nil", "SET k%d v EX 1000|+OK"} {
			steps := make([]string, commands)
			for i := range steps {
				steps[i] = fmt.Sprintf(format, i)
			}

			before := sumCounters(t, l.Nodes(), "henge_messages_total")
			c.expectPipeline(steps...)
			if messages := sumCounters(t, l.Nodes(), "henge_messages_total") - before; messages == 0 || messages > commands/4 {
				t.Errorf("%d commands like %s needed %d messages", commands, steps[0], messages)
			}
		}

		if counted := sumCounters(t, l.Nodes(), "henge_redis_commands_total"); counted != 1+2*commands {
			t.Errorf("the metrics count %d of %d commands", counted, 1+2*commands)
		}
	})
}

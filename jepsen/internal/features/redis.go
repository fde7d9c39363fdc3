package features

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/history"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// redisTimeout is how long a client waits for a reply.
const redisTimeout = 3 * time.Second

// errNotApplied is the outcome of a command whose reply says that it changed nothing.
var errNotApplied = fmt.Errorf("%w: the reply was nil or 0", henge.ErrPrecondition)

// useRedis prepares the session for Redis commands, which have no options and go to the session's node.
func (c *session) useRedis(bucket string) {
	c.bucket, c.quorums = bucket, model.Quorums{}
	c.route, c.proxy = viaProcess, nil
}

// redis sends one command. The reply is nil if it was the null reply.
func (c *session) redis(args ...string) (reply []byte, err error) {
	err = c.pipeline([][]string{args}, func(replies *bufio.Reader) (err error) {
		reply, err = readReply(replies)
		return err
	})
	c.isReplyUnknown = henge.OutcomeOf(err) == henge.Unknown
	return reply, err
}

// pipeline sends commands over a new connection, and passes their replies to read.
func (c *session) pipeline(commands [][]string, read func(*bufio.Reader) error) error {
	ctx, cancel := context.WithTimeout(c.ctx, redisTimeout)
	defer cancel()
	conn, err := c.cluster.Dial(ctx, c.node.RedisAddr())
	if err != nil {
		return errNodeDown
	}
	defer conn.Close() //nolint:errcheck // the outcome is known by then

	var pipeline []byte
	for _, command := range append([][]string{{"AUTH", c.bucket, "x"}}, commands...) {
		pipeline = fmt.Appendf(pipeline, "*%d\r\n", len(command))
		for _, arg := range command {
			pipeline = fmt.Appendf(pipeline, "$%d\r\n%s\r\n", len(arg), arg)
		}
	}
	if err := conn.SetDeadline(time.Now().Add(redisTimeout)); err != nil {
		return err
	}
	if _, err := conn.Write(pipeline); err != nil {
		return err
	}

	replies := bufio.NewReader(conn)
	if _, err := readReply(replies); err != nil {
		return fmt.Errorf("AUTH: %v", err) //nolint:errorlint // it says nothing about the outcome of the command
	}
	return read(replies)
}

// readReply reads a RESP2 reply, or only the length of an array. An error reply matches henge.ErrNotReady if it promises
// that nothing was stored.
func readReply(r *bufio.Reader) ([]byte, error) {
	line, err := r.ReadString('\n')
	if err != nil {
		return nil, err
	}

	kind, text := line[0], strings.TrimSpace(line[1:])
	switch {
	case kind == '-' && strings.HasSuffix(text, "not stored"):
		return nil, fmt.Errorf("%w: %s", henge.ErrNotReady, text)
	case kind == '-':
		return nil, errors.New(text)
	case kind != '$':
		return []byte(text), nil
	}

	size, err := strconv.Atoi(text)
	if err != nil || size < 0 {
		return nil, err
	}
	bulk := make([]byte, size+len("\r\n"))
	_, err = io.ReadFull(r, bulk)
	return bulk[:size], err
}

// sendRedisCommand sends a command on the keys that the other workloads use through the Go API.
func sendRedisCommand(c *session) {
	c.useRedis(model.LWWBucket)
	send := draw.Pick(c.r, redisGet, redisSet, redisSet, redisSwap, redisSwap, redisSwap, redisExpire, redisExpire, redisDelete, redisMGet, redisMSet)

	// Redis has no operation IDs, so each attempt is an operation of its own.
	c.retry(func() bool {
		send(c)
		return c.isReplyUnknown
	})
}

func milliseconds(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }

func redisGet(c *session) {
	o := c.start(history.Get, c.key)
	reply, err := c.redis("GET", c.key)
	c.finish(o, err)
	if err == nil && reply != nil {
		o.Shown = []model.Version{{ID: idOf(reply)}}
	}
}

func redisMGet(c *session) {
	keys := c.drawKeys()
	gets := make([]*model.Operation, len(keys))
	for i, key := range keys {
		gets[i] = c.start(history.Get, key)
	}

	values := make([][]byte, len(keys))
	err := c.pipeline([][]string{append([]string{"MGET"}, keys...)}, func(replies *bufio.Reader) error {
		_, err := readReply(replies)
		for i := 0; i < len(keys) && err == nil; i++ {
			values[i], err = readReply(replies)
		}
		return err
	})

	c.isReplyUnknown = henge.OutcomeOf(err) == henge.Unknown
	for i, o := range gets {
		c.finish(o, err)
		if err == nil && values[i] != nil {
			o.Shown = []model.Version{{ID: idOf(values[i])}}
		}
	}
}

func redisMSet(c *session) {
	args := []string{"MSET"}
	var puts []*model.Operation
	for _, key := range c.drawKeys() {
		value := c.newValue()
		args = append(args, key, string(value))
		puts = append(puts, c.startWrite(history.Put, key, value, henge.WriteOptions{}))
	}

	_, err := c.redis(args...)
	for _, o := range puts {
		c.finish(o, err)
	}
}

func redisSet(c *session) {
	value, options := c.newValue(), henge.WriteOptions{TTL: drawTTL(c.r)}
	args := []string{"SET", c.key, string(value), "PX", milliseconds(options.TTL)}
	if c.r.IntN(2) == 0 {
		args, options.IfNoneMatch = append(args, "NX"), "*"
	}

	o := c.startWrite(history.Put, c.key, value, options)
	reply, err := c.redis(args...)
	if err == nil && reply == nil {
		err = errNotApplied
	}
	c.finish(o, err)
}

// redisSwap is a read-modify-write like INCR, but with unique values. Its reply names the value that it replaced.
func redisSwap(c *session) {
	c.swap(func(value string) []string { return []string{"SET", c.key, value, "KEEPTTL", "GET"} })
}

func (c *session) swap(command func(value string) []string) {
	value := c.newValue()
	o := c.startWrite(history.Put, c.key, value, henge.WriteOptions{})
	o.KeepsExpiry = true

	reply, err := c.redis(command(string(value))...)
	c.finish(o, err)
	if err != nil {
		return
	}

	o.IsBlind, o.IsConditional, o.KeepsExpiry = false, true, reply != nil
	if reply != nil {
		o.Seen = []model.Version{{ID: idOf(reply)}}
	}
}

func redisExpire(c *session) {
	o := c.start(history.Renew, c.key)
	o.TTL = drawTTL(c.r)

	reply, err := c.redis("PEXPIRE", c.key, milliseconds(o.TTL))
	if err == nil && string(reply) == "0" {
		err = errNotApplied
	}
	c.finish(o, err)
}

func redisDelete(c *session) {
	o := c.startWrite(history.Delete, c.key, nil, henge.WriteOptions{})
	reply, err := c.redis("DEL", c.key)
	if err == nil && string(reply) == "0" && c.isLinearizable(c.bucket) {
		o.IsBlind, o.IsConditional = false, true // the key was absent; in other buckets the count may be wrong
	}
	c.finish(o, err)
}

// sendTransaction sends MULTI with a SET and a GET of one key, and a GET of another. A transaction is not atomic, so
// its commands are checked like separate ones, except that they must run in order.
func sendTransaction(c *session) {
	c.useRedis(model.LWWBucket)
	value, options, otherKey := c.newValue(), henge.WriteOptions{TTL: drawTTL(c.r)}, c.drawKey(c.r)
	commands := [][]string{{"MULTI"}, {"SET", c.key, string(value), "PX", milliseconds(options.TTL)}, {"GET", c.key}, {"GET", otherKey}, {"EXEC"}}
	ops := []*model.Operation{c.startWrite(history.Put, c.key, value, options), c.start(history.Get, c.key), c.start(history.Get, otherKey)}
	ops[1].Follows = ops[0]

	// Each command has a reply, and that of EXEC is an array with one element per queued command.
	var replies [][]byte
	err := c.pipeline(commands, func(r *bufio.Reader) error {
		for range len(commands) + len(ops) {
			reply, err := readReply(r)
			if err != nil {
				return fmt.Errorf("MULTI: %v", err) //nolint:errorlint // other commands than the failed one may have been applied
			}
			replies = append(replies, reply)
		}
		return nil
	})

	for i, o := range ops {
		c.finish(o, err)
		if err == nil && o.F == history.Get && replies[len(commands)+i] != nil {
			o.Shown = []model.Version{{ID: idOf(replies[len(commands)+i])}}
		}
	}
}

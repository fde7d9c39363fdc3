package features

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/draw"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/jepsen/internal/model"
)

// redisTimeout is how long a client waits for a reply.
const redisTimeout = 3 * time.Second

// errNotApplied is the outcome of a command whose reply says that it changed nothing.
var errNotApplied = fmt.Errorf("%w: the reply was nil or 0", henge.ErrPrecondition)

// replyError is an error that a Redis client receives, which has a text but no code.
type replyError string

func (e replyError) Error() string { return string(e) }

// socketTimeout returns err if the connection's deadline has passed, and otherwise nil. Unlike the error reply to an earlier
// command, that error also applies to the later ones.
func socketTimeout(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	return nil
}

// useRedis prepares the session for Redis commands, which have no options and go to the session's node.
func (c *session) useRedis(bucket string) {
	c.bucket, c.quorums = bucket, model.Quorums{}
	c.route, c.proxy = viaProcess, nil
}

// lwwBucket returns the session's bucket if it has the policy lww, and otherwise one that has.
func (c *session) lwwBucket() string {
	if c.bucket == model.RegisterBucket {
		return c.bucket
	}
	return model.LWWBucket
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
	conn, password, err := c.dialRedis(ctx)
	if err != nil {
		return errNodeDown
	}
	defer conn.Close() //nolint:errcheck // the outcome is known by then

	var pipeline []byte
	for _, command := range append([][]string{{"AUTH", c.bucket, password}}, commands...) {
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
		return cmp.Or(socketTimeout(err), fmt.Errorf("AUTH: %w", replyError(err.Error()))) // err says nothing about the outcome of the command
	}
	return read(replies)
}

// dialRedis connects to the session's node, and returns the password for AUTH.
func (c *session) dialRedis(ctx context.Context) (conn net.Conn, password string, err error) {
	conn, err = c.cluster.Dial(ctx, c.node.RedisAddr())
	if err != nil || c.Secret == nil {
		return conn, "x", err
	}

	host, _, err := net.SplitHostPort(c.node.RedisAddr())
	if err != nil {
		return nil, "", errors.Join(err, conn.Close())
	}
	secured := tls.Client(conn, c.tlsConfig(host))
	if err := secured.HandshakeContext(ctx); err != nil {
		return nil, "", errors.Join(err, conn.Close())
	}
	return secured, c.adminToken(), nil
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
		return nil, fmt.Errorf("%w: %w", henge.ErrNotReady, replyError(text))
	case kind == '-':
		return nil, replyError(text)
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
	c.useRedis(c.lwwBucket())
	send := draw.Pick(c.r, redisGet, redisSet, redisSet, redisSwap, redisSwap, redisSwap, redisExpire, redisExpire, redisDelete, redisMGet, redisMSet)

	// Redis has no operation IDs, so each attempt is an operation of its own.
	c.retry(func() bool {
		send(c)
		return c.isReplyUnknown
	})
}

func milliseconds(d time.Duration) string { return strconv.FormatInt(d.Milliseconds(), 10) }

func redisGet(c *session) {
	c.sendCommands([][]string{{"GET", c.key}}, []*model.Operation{c.start(history.Get, c.key)}, 0)
}

func redisMGet(c *session) {
	keys := c.drawKeys()
	gets := make([]*model.Operation, len(keys))
	for i, key := range keys {
		gets[i] = c.start(history.Get, key)
	}

	c.sendCommands([][]string{append([]string{"MGET"}, keys...)}, gets, 1)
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

func redisDelete(c *session) { c.sendDelete("DEL", c.key) }

// sendDelete sends a command that deletes the session's key, and replies with the number of deleted keys.
func (c *session) sendDelete(command ...string) {
	c.useRedis(c.lwwBucket())
	o := c.startWrite(history.Delete, c.key, nil, henge.WriteOptions{})
	o.IsAtomic = command[0] == "EVAL"
	reply, err := c.redis(command...)
	if err == nil && string(reply) == "0" && c.isLinearizable(c.bucket) {
		o.IsBlind, o.IsConditional = false, true // the key was absent; in other buckets the count may be wrong
	}
	c.finish(o, err)
}

func sendPipeline(c *session) {
	commands, ops := c.drawCommands()
	c.sendCommands(commands, ops, 0)
}

// sendTransaction wraps a pipeline in MULTI. Its commands are checked like a pipeline's, which promises less.
func sendTransaction(c *session) {
	commands, ops := c.drawCommands()
	commands = slices.Concat([][]string{{"MULTI"}}, commands, [][]string{{"EXEC"}})

	// The SETs that follow a GET of their key are an atomic update, which needs a majority of the primaries.
	for _, o := range ops {
		followsRead := o.Follows != nil && (o.Follows.F == history.Get || o.Follows.IsAtomic)
		o.IsAtomic = o.F == history.Put && followsRead
	}

	// Each command has a reply, and that of EXEC is an array with one element per queued command.
	c.sendCommands(commands, ops, len(commands))
}

// drawCommands draws runs of SETs and of GETs, and records their invocations. The commands of one key must run in order.
func (c *session) drawCommands() (commands [][]string, ops []*model.Operation) {
	c.useRedis(c.lwwBucket())
	previous := make(map[string]*model.Operation)
	for _, name := range draw.Pick(c.r, []string{"SET", "GET"}, []string{"GET", "SET"}, []string{"SET", "SET"}) {
		for _, key := range c.drawKeys() {
			command, o := c.startCommand(name, key)
			o.EarlierCommands = len(commands)
			o.Follows = previous[key]
			previous[key] = o
			commands = append(commands, command)
			ops = append(ops, o)
		}
	}
	return commands, ops
}

// startCommand records the invocation of a GET or SET.
func (c *session) startCommand(name, key string) ([]string, *model.Operation) {
	if name == "GET" {
		return []string{name, key}, c.start(history.Get, key)
	}
	value := c.newValue()
	return []string{name, key, string(value)}, c.startWrite(history.Put, key, value, henge.WriteOptions{})
}

// sendCommands sends a pipeline, and records the replies after the skipped ones as the results of the operations.
func (c *session) sendCommands(commands [][]string, ops []*model.Operation, skipped int) {
	err := c.pipeline(commands, func(r *bufio.Reader) error {
		for range skipped {
			if _, err := readReply(r); err != nil {
				return cmp.Or(socketTimeout(err), fmt.Errorf("%s: %v", commands[0][0], err)) //nolint:errorlint // other commands than the failed one may have been applied
			}
		}

		// Once the connection has failed or timed out, so does every further read.
		for ; len(ops) > 0; ops = ops[1:] {
			reply, err := readReply(r)
			c.finish(ops[0], err)
			if err == nil && reply != nil && ops[0].F == history.Get {
				ops[0].Shown = []model.Version{{ID: idOf(reply)}}
			}
		}
		return nil
	})

	c.isReplyUnknown = henge.OutcomeOf(err) == henge.Unknown
	for _, o := range ops {
		c.finish(o, err)
	}
}

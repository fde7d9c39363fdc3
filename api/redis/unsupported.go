package redis

import (
	"bytes"
	"cmp"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hengedb/henge/api/access"
	"github.com/hengedb/henge/replication/request"
)

const (
	// maxUnsupportedEntries bounds the pairs of bucket and command that a node reports, and with them its metric series
	// and log lines. Further pairs are not reported until an entry expires, but the alert is firing already.
	maxUnsupportedEntries = 32
	// unsupportedLogInterval is the minimum time between two log lines about one pair.
	unsupportedLogInterval = 10 * time.Minute
)

// reportedNames are the commands that are reported by name. All others are reported as "other", because the first word
// of a malformed command can be anything, including a password or part of a value.
const reportedNames = ` eval evalsha eval_ro evalsha_ro script fcall fcall_ro function watch unwatch
 subscribe psubscribe ssubscribe unsubscribe punsubscribe publish spublish pubsub
 copy move renamenx msetnx dump restore object sort flushall swapdb
 setrange setbit getbit bitcount bitfield bitop bitpos pfadd pfcount pfmerge geoadd geosearch
 hset hsetnx hmset hincrby hincrbyfloat hdel hrandfield hexpire hpexpire hpersist httl hgetdel hgetex hsetex
 lpush rpush lpop rpop blpop brpop lmove blmove rpoplpush brpoplpush lrange lindex llen lrem lset ltrim linsert lpos
 sadd srem smembers sismember smismember scard spop srandmember sscan sunion sinter sdiff smove
 zadd zrem zcard zcount zscore zrank zincrby zrange zrevrange zrangebyscore zrevrangebyscore zremrangebyscore
 zremrangebyrank zpopmin zpopmax bzpopmin bzpopmax zscan
 xadd xread xreadgroup xgroup xack xrange xlen xtrim cl.throttle json.get json.set ft.search `

// isProbe reports whether client libraries send the command when they connect, only to discover the server's features
// or topology. They expect it to fail, so it is not reported.
func isProbe(args [][]byte) bool {
	if len(args) == 0 {
		return false
	}

	switch strings.ToUpper(string(args[0])) {
	case "CLUSTER", "SENTINEL", "READONLY", "READWRITE", "ROLE", "MODULE":
		return true
	case "SUBSCRIBE": // the configuration channel of StackExchange.Redis
		return bytes.HasPrefix(args[len(args)-1], []byte("__Booksleeve_"))
	}
	return false
}

// UnsupportedCommands records the unsupported commands that each bucket has recently received. Many libraries swallow
// the error, and a rate limiter then admits every request, so operators need another way to find out. The zero value is
// ready to use.
type UnsupportedCommands struct {
	mu      sync.Mutex
	entries []unsupportedEntry
}

type unsupportedEntry struct {
	request.UnsupportedCommand
	loggedAt time.Time
}

// Recent returns the commands that were last received within request.UnsupportedWindow, sorted by bucket and name.
func (u *UnsupportedCommands) Recent() []request.UnsupportedCommand {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.expireLocked()

	var recent []request.UnsupportedCommand
	for _, e := range u.entries {
		recent = append(recent, e.UnsupportedCommand)
	}
	slices.SortFunc(recent, func(a, b request.UnsupportedCommand) int {
		return cmp.Or(cmp.Compare(a.Bucket, b.Bucket), cmp.Compare(a.Command, b.Command))
	})
	return recent
}

func (u *UnsupportedCommands) expireLocked() {
	u.entries = slices.DeleteFunc(u.entries, func(e unsupportedEntry) bool { return time.Since(e.Last) >= request.UnsupportedWindow })
}

// add counts a command, and reports whether a log line about it is due.
func (u *UnsupportedCommands) add(bucket, command string) (count int64, shouldLog bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.expireLocked()

	i := slices.IndexFunc(u.entries, func(e unsupportedEntry) bool { return e.Bucket == bucket && e.Command == command })
	if i < 0 {
		if len(u.entries) == maxUnsupportedEntries {
			return 0, false
		}
		i = len(u.entries)
		u.entries = append(u.entries, unsupportedEntry{Bucket: bucket, Command: command})
	}

	e := &u.entries[i]
	e.Count++
	e.Last = time.Now()
	if time.Since(e.loggedAt) < unsupportedLogInterval {
		return e.Count, false
	}
	e.loggedAt = e.Last
	return e.Count, true
}

// reportIfUnsupported records the command that an error reply names as unsupported. It examines the text, because that
// is all that remains of an error that has passed through a script on another node.
func (inv *invocation) reportIfUnsupported(reply replyError) {
	_, rest, found := strings.Cut(string(reply), "unsupported command '")
	if !found || inv.isProbe {
		return
	}

	// A client without a token can select any bucket, and must not be able to raise an alert.
	if inv.judge("other", inv.bucket, access.AnyToken) != nil {
		return
	}

	name, _, _ := strings.Cut(rest, "'")
	command := "other"
	for known := range strings.FieldsSeq(reportedNames) {
		if known == name {
			command = known
		}
	}

	if count, shouldLog := inv.Unsupported.add(inv.bucket, command); shouldLog {
		inv.Logger.Warn("unsupported Redis command; the client library may ignore the error",
			slog.String("bucket", inv.bucket), slog.String("command", command), slog.Int64("count", count),
			slog.String("from", inv.RemoteAddr().String()), slog.String("see", docsURL))
	}
}

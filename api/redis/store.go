package redis

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/hengedb/henge/api"
	"github.com/hengedb/henge/api/redis/resp"
	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// newReplyReservation returns an empty reservation in the memory budget for responses, which releaseValues releases.
func (inv *invocation) newReplyReservation() *admission.Reservation {
	reservation := inv.Room(api.Going)
	inv.replyMem = append(inv.replyMem, reservation)
	return reservation
}

// Get reads a key in the selected bucket, and discards what an earlier attempt of the command has read and computed. The
// value counts against the memory budget for responses.
func (inv *invocation) Get(ctx context.Context, key string, opts request.ReadOptions) (request.Value, error) {
	inv.newValue = nil
	inv.releaseValues()

	reservation := inv.newReplyReservation()
	value, err := inv.Keys.Get(admission.WithShare(ctx, reservation), inv.bucket, key, opts)
	if errors.Is(err, request.ErrNoReplica) {
		// Only fallback nodes responded, so the key may exist. Return an error that does not match ErrNotFound, because
		// the client would otherwise be told that the key is missing.
		return value, request.ErrNoReplica
	}

	inv.replyBytes = int64(len(value.Latest()))
	return value, errors.Join(err, reservation.Take(inv.replyBytes))
}

// Put stores a value. It creates a missing bucket explicitly, because auto-creation would not choose the
// last-write-wins policy.
func (inv *invocation) Put(ctx context.Context, key string, value []byte, opts request.WriteOptions) (request.Receipt, error) {
	reservation := inv.Room(api.Storing)
	defer reservation.Leave()
	err := reservation.Await(ctx, int64(len(value)))
	if _, lookupErr := inv.Admin.Bucket(inv.bucket); err == nil && errors.Is(lookupErr, request.ErrNoBucket) {
		_, err = inv.Admin.CreateBucket(ctx, ring.Bucket{Name: inv.bucket, Policy: ring.PolicyLWW})
	}
	if err != nil {
		return request.Receipt{}, err
	}
	receipt, err := inv.Keys.Put(ctx, inv.bucket, key, value, opts)
	inv.lastReplicaAcks.Store(int64(max(0, receipt.Acks-1)))
	return receipt, err
}

// Delete deletes a key in the selected bucket.
func (inv *invocation) Delete(ctx context.Context, key string, opts request.WriteOptions) (request.Receipt, error) {
	return inv.Keys.Delete(ctx, inv.bucket, key, opts)
}

// readModifyWrite runs a command that derives the new value from the old one. Such commands take a node-local lock on
// the key, so that they do not keep invalidating each other's conditional writes.
func (inv *invocation) readModifyWrite() (reply any) {
	key := string(inv.args[0])
	if lock := inv.keyLocks[ring.PositionOf(inv.bucket, key)%ring.Position(len(inv.keyLocks))]; inv.lockKey(lock) {
		defer func() { <-lock }()
	}

	settings, _ := inv.Admin.Settings() // a node without settings fails the first read
	deadline := time.Now().Add(max(time.Duration(settings.TimeoutMillis)*time.Millisecond, minContentionTimeout))
	for {
		reply = inv.tryUpdate(key, deadline)
		if err, _ := reply.(replyError); err != errChangedSinceRead || !time.Now().Before(deadline) {
			return reply
		}
	}
}

// minContentionTimeout is how long a read-modify-write command is retried while other clients change its key, unless the
// cluster's request timeout is longer. It is below the read timeout of go-redis, which would then send the command again.
const minContentionTimeout = 2 * time.Second

// tryUpdate runs the command on the key's current value, and stores the result if the key has not changed. It begins no
// retry after the deadline, but does not interrupt a write, whose outcome would then be unknown.
func (inv *invocation) tryUpdate(key string, deadline time.Time) (reply any) {
	isRetry := false
	_, err := request.UpdateWith(inv.Context, inv, key, func(old []request.Sibling) (request.Merged, error) {
		if isRetry && !time.Now().Before(deadline) {
			reply = errChangedSinceRead
			return request.Merged{}, request.ErrUnchanged
		}
		isRetry = true

		reply = inv.command.run(inv, old)
		switch {
		case inv.newValue == nil:
			return request.Merged{}, request.ErrUnchanged
		case inv.newValue.TTL == expiredTTL:
			return request.Merged{}, request.ErrDelete
		}
		return *inv.newValue, nil
	})

	// The command has no condition that the client has asked for, so no error may turn into the reply "not applied".
	switch {
	case err != nil && inv.newValue == nil: // the read has failed
		return toReplyError(err) + notStored
	case errors.Is(err, request.ErrPrecondition) && request.OutcomeOf(err) == request.None:
		return errChangedSinceRead
	}
	return replyOrError(reply, writeError(err))
}

// hangupCheckInterval is how often a command that waits for a key lock checks its connection.
const hangupCheckInterval = 100 * time.Millisecond

// lockKey acquires a key lock, or returns false if the connection closes first. The command can then safely proceed
// without the lock, because the coordinator rejects writes from a client that has hung up.
func (inv *invocation) lockKey(lock chan<- struct{}) bool {
	for !request.HungUp(inv.Context) {
		select {
		case lock <- struct{}{}:
			return true
		case <-inv.Context.Done():
			return false
		case <-time.After(hangupCheckInterval):
		}
	}
	return false
}

// minScanPage and maxScanPage clamp the COUNT of a SCAN. The minimum is high because a scan has a large fixed cost, so
// a small page is no cheaper.
const minScanPage, maxScanPage = 1000, 10_000

// scanPage examines up to page keys and a bounded number of deleted ones in ring order, starting at cursor, and returns
// those that match pattern. next is the following page's cursor, or 0 at the end. With cursor 0 it first tries the whole
// bucket in key order, which is cheaper for a small bucket because a ring-order scan queries every partition.
func (inv *invocation) scanPage(cursor uint64, pattern string, page int) (keys [][]byte, next uint64, err error) {
	if len(pattern) > maxPatternLen {
		return nil, 0, errorf("the pattern has %d bytes; the limit is %d", len(pattern), maxPatternLen)
	}
	opts := request.ScanOptions{Limit: page + 1, Page: new(request.ScanPage), Prefix: pattern[:min(request.MaxKey, strings.IndexAny(pattern+"*", `*?[\`))]}
	if cursor > 0 {
		opts.Cursor = request.CursorAt(ring.Position((cursor - 1) << 11))
	}
	n := 0
	for entry, err := range inv.Keys.Scan(inv.Context, inv.bucket, opts) {
		switch n++; {
		case isMissing(err):
			return nil, 0, nil
		case err != nil:
			return nil, 0, err
		case inv.Leaves():
			return nil, 0, request.ErrClosed
		case n > page:
			opts.Page.Cursor = request.CursorAt(ring.PositionOf(inv.bucket, entry.Key))
		case matchGlob(pattern, entry.Key):
			keys = append(keys, []byte(entry.Key))
		}
	}
	if opts.Page.More && cursor == 0 {
		return inv.scanPage(1, pattern, page)
	}
	if at, _ := request.CursorPosition(opts.Page.Cursor); opts.Page.More {
		next = uint64(at)>>11 + 1
	}
	return keys, next, nil
}

func (inv *invocation) cmdScan([]request.Sibling) any {
	given, rest := parseOptions(inv.args[1:], "MATCH COUNT TYPE")
	for name, fallback := range map[string]string{"MATCH": "*", "COUNT": "10", "TYPE": "string"} {
		if given[name] == nil {
			given[name] = [][]byte{[]byte(fallback)}
		}
	}
	at, bad := strconv.ParseUint(string(inv.args[0]), 10, 64)
	count, err := parseInteger(given["COUNT"][0])
	switch {
	case bad != nil:
		return errorf("invalid cursor")
	case err != nil:
		return err
	case len(rest) > 0 || count < 1:
		return errSyntax
	}
	keys, next, err := inv.scanPage(at, string(given["MATCH"][0]), int(min(max(count, minScanPage), maxScanPage)))
	if !strings.EqualFold(string(given["TYPE"][0]), "string") {
		keys = nil
	}
	return replyOrError([]any{strconv.FormatUint(next, 10), keys}, err)
}

// cmdKeys implements KEYS, DBSIZE and FLUSHDB, which all scan the whole bucket.
func (inv *invocation) cmdKeys([]request.Sibling) any {
	all := [][]byte{}
	pattern := "*"
	size := 0
	reservation := inv.newReplyReservation()
	at := uint64(0)
	if inv.name == "KEYS" {
		pattern = string(inv.args[0])
	} else if _, rest := parseOptions(inv.args, "SYNC ASYNC"); len(rest) > 0 || len(inv.args) > 1 {
		return errSyntax
	}
	for count := 0; ; {
		page, next, err := inv.scanPage(at, pattern, maxScanPage)
		switch at, count = next, count+len(page); inv.name {
		case "KEYS":
			for _, key := range page {
				size += len(key) + resp.ArgumentSize
			}
			all = append(all, page...)
			err = cmp.Or(err, reservation.Take(int64(size)))
		case "FLUSHDB":
			if failed, is := (&invocation{conn: inv.conn, command: inv.commands["DEL"], args: page}).runPerKey().(error); is {
				err = failed
			}
		}
		if err != nil && inv.name == "FLUSHDB" && count > len(page) { // earlier pages have been deleted
			return afterPartialWrite(toReplyError(err))
		}
		if err != nil || at == 0 {
			return replyOrError(map[string]any{"KEYS": all, "DBSIZE": count, "FLUSHDB": ok}[inv.name], err)
		}
	}
}

func (inv *invocation) cmdRandomKey([]request.Sibling) any {
	for _, at := range []uint64{rand.Uint64()>>11 + 1, 0} {
		for more := true; more; {
			keys, next, err := inv.scanPage(at, "*", 1)
			if at, more = next, next != 0; err != nil || len(keys) > 0 {
				return replyOrError(append(keys, nil)[0], err)
			}
		}
	}
	return nil
}

package redis

import (
	"cmp"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/hengedb/henge/api/redis/internal/resp"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// minScanPage and maxScanPage clamp the COUNT of a SCAN. The minimum is high because a scan has a large fixed cost, so
// a small page is no cheaper.
const minScanPage, maxScanPage = 1000, 10_000

// keyFilter selects the keys of a scan.
type keyFilter struct {
	pattern  string
	typeName *string // nil selects all types
}

func (f keyFilter) matches(entry request.Entry) bool {
	if f.typeName != nil && !strings.EqualFold(*f.typeName, typeOf(&entry.Value.Siblings[0])) {
		return false
	}
	return matchGlob(f.pattern, entry.Key)
}

// scanPage examines up to page keys and a bounded number of deleted ones in ring order, starting at cursor, and returns
// those that match filter. next is the following page's cursor, or 0 at the end. With cursor 0 it first tries the whole
// bucket in key order, which is cheaper for a small bucket because a ring-order scan queries every partition.
func (inv *invocation) scanPage(cursor uint64, filter keyFilter, page int) (keys [][]byte, next uint64, err error) {
	pattern := filter.pattern
	if len(pattern) > maxPatternLen {
		return nil, 0, errorf("the pattern has %d bytes; the limit is %d", len(pattern), maxPatternLen)
	}
	opts := request.ScanOptions{Limit: page + 1, Page: new(request.ScanPage), Prefix: pattern[:min(request.MaxKey, strings.IndexAny(pattern+"*", `*?[\`))]}
	opts.Metadata = filter.typeName != nil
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
		case inv.IsShuttingDown():
			return nil, 0, request.ErrClosed
		case n > page:
			opts.Page.Cursor = request.CursorAt(ring.PositionOf(inv.bucket, entry.Key))
		case filter.matches(entry):
			keys = append(keys, []byte(entry.Key))
		}
	}
	if opts.Page.More && cursor == 0 {
		return inv.scanPage(1, filter, page)
	}
	if at, _ := request.CursorPosition(opts.Page.Cursor); opts.Page.More {
		next = uint64(at)>>11 + 1
	}
	return keys, next, nil
}

const errCursor = replyError("ERR invalid cursor")

// parseScanArgs parses a cursor, and the options after it that are among the given ones.
func parseScanArgs(args [][]byte, options string) (cursor uint64, filter keyFilter, count int64, err error) {
	given, rest := parseOptions(args[1:], options)
	for name, fallback := range map[string]string{"MATCH": "*", "COUNT": "10"} {
		if given[name] == nil {
			given[name] = [][]byte{[]byte(fallback)}
		}
	}

	cursor, bad := strconv.ParseUint(string(args[0]), 10, 64)
	count, err = parseInteger(given["COUNT"][0])
	switch {
	case bad != nil:
		err = errCursor
	case err == nil && (len(rest) > 0 || count < 1):
		err = errSyntax
	}

	filter.pattern = string(given["MATCH"][0])
	if given["TYPE"] != nil {
		filter.typeName = new(string(given["TYPE"][0]))
	}
	return cursor, filter, count, err
}

func (inv *invocation) cmdScan() any {
	at, filter, count, err := parseScanArgs(inv.args, "MATCH COUNT TYPE")
	if err != nil {
		return err
	}
	keys, next, err := inv.scanPage(at, filter, int(min(max(count, minScanPage), maxScanPage)))
	return replyOrError([]any{strconv.FormatUint(next, 10), keys}, err)
}

// cmdKeys implements KEYS, DBSIZE and FLUSHDB, which all scan the whole bucket.
func (inv *invocation) cmdKeys() any {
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
		page, next, err := inv.scanPage(at, keyFilter{pattern: pattern}, maxScanPage)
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

func (inv *invocation) cmdRandomKey() any {
	for _, at := range []uint64{rand.Uint64()>>11 + 1, 0} {
		for more := true; more; {
			keys, next, err := inv.scanPage(at, keyFilter{pattern: "*"}, 1)
			if at, more = next, next != 0; err != nil || len(keys) > 0 {
				return replyOrError(append(keys, nil)[0], err)
			}
		}
	}
	return nil
}

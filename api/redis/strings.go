package redis

import (
	"bytes"
	"cmp"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// These errors have the exact text of Redis, which some clients compare.
const (
	errSyntax  = replyError("ERR syntax error")
	errInteger = replyError("ERR value is not an integer or out of range")
)

// parseInteger accepts only the canonical decimal form, as Redis does.
func parseInteger(arg []byte) (int64, error) {
	n, err := strconv.ParseInt(string(arg), 10, 64)
	if err != nil || strconv.FormatInt(n, 10) != string(arg) {
		return 0, errInteger
	}
	return n, nil
}

// replyFromValue returns a command implementation that computes its reply from the key's value with the given function,
// or replies with ifMissing if the key has no value.
func replyFromValue(ifMissing any, replyFor func(request.Sibling) any) func(*invocation, []request.Sibling) any {
	return func(_ *invocation, old []request.Sibling) any {
		if len(old) == 0 {
			return ifMissing
		}
		return replyFor(old[0])
	}
}

func dataOf(s request.Sibling) any { return s.Data }

func (inv *invocation) cmdGetRange(old []request.Sibling) any {
	from, err1 := parseInteger(inv.args[1])
	to, err2 := parseInteger(inv.args[2])
	if err := cmp.Or(err1, err2); err != nil || len(old) == 0 || from < 0 && to < from {
		return replyOrError("", err)
	}
	data := old[0].Data
	size := int64(old[0].Size)
	at := func(i int64) int64 {
		if i < 0 {
			i += size
		}
		return max(0, i)
	}
	end := min(at(to), size-1) + 1

	// Copy the range, so that the reply retains neither the whole value nor its reservation.
	part := bytes.Clone(data[min(at(from), end):end])
	inv.releaseValues()
	inv.replyBytes = int64(len(part))
	return replyOrError(part, inv.newReplyReservation().Await(inv.Context, inv.replyBytes))
}

func (inv *invocation) cmdGetDel(old []request.Sibling) any {
	inv.newValue = &request.Merged{TTL: expiredTTL}
	return replyFromValue(nil, dataOf)(inv, old)
}

func (inv *invocation) cmdAppend(old []request.Sibling) any {
	value := inv.args[1]
	if len(old) > 0 {
		value = slices.Concat(old[0].Data, value)
	}
	inv.newValue = &request.Merged{Data: value}
	return len(value)
}

// cmdIncr implements INCR, DECR, INCRBY and DECRBY.
func (inv *invocation) cmdIncr(old []request.Sibling) any {
	by := int64(1)
	was := int64(0)
	err1 := error(nil)
	err2 := error(nil)
	if len(inv.args) == 2 {
		by, err1 = parseInteger(inv.args[1])
	}
	if len(old) > 0 {
		was, err2 = parseInteger(old[0].Data)
	}
	if strings.HasPrefix(inv.name, "DECR") {
		by = -by
	}
	sum := was + by
	switch {
	case by == math.MinInt64 && inv.name == "DECRBY":
		return errorf("decrement would overflow")
	case err1 != nil || err2 != nil:
		return errInteger
	case by > 0 && sum < was || by < 0 && sum > was:
		return errorf("increment or decrement would overflow")
	}
	inv.newValue = &request.Merged{Data: strconv.AppendInt(nil, sum, 10)}
	return int(sum)
}

const setOptions = "NX XX GET KEEPTTL EX PX EXAT PXAT"

// setAliases maps each command that is shorthand for SET to the option that it implies.
var setAliases = map[string]string{"SETNX": "NX", "GETSET": "GET", "SETEX": "EX", "PSETEX": "PX"}

func (inv *invocation) cmdSet(old []request.Sibling) any {
	value := inv.args[1]
	rest := inv.args[2:]
	applied := any(ok)
	notApplied := any(nil)
	if option := setAliases[inv.name]; option != "" {
		last := len(inv.args) - 1
		value = inv.args[last]
		rest = append([][]byte{[]byte(option)}, inv.args[1:last]...)
	}
	given, rest := parseOptions(rest, setOptions)
	opts, hasExpiry, err := inv.parseExpiryOptions(given)
	if inv.name == "SETNX" {
		applied, notApplied = 1, 0
	}
	if given["GET"] != nil {
		applied = replyFromValue(nil, dataOf)(inv, old)
		notApplied = applied
	}
	switch {
	case len(rest) > 0 || given["NX"] != nil && given["XX"] != nil:
		return errSyntax
	case err != nil:
		return err
	case len(old) > 0 && given["NX"] != nil, len(old) == 0 && given["XX"] != nil:
		return notApplied
	case inv.command.mode == modeWrite && opts.TTL == expiredTTL:
		err, _ = inv.cmdDel(nil).(error)
		return replyOrError(applied, err)
	case inv.command.mode == modeWrite:
		_, err = inv.Put(inv.Context, string(inv.args[0]), value, opts)
		return replyOrError(applied, writeError(err))
	// A SET without an expiry option must discard the old expiry, which an update would keep, so set the bucket's
	// default TTL explicitly.
	case !hasExpiry:
		b, _ := inv.Admin.Bucket(inv.bucket) // a bucket that does not exist yet has no default TTL
		opts.TTL = cmp.Or(time.Duration(b.TTLMillis)*time.Millisecond, request.NoTTL)
	}
	inv.newValue = &request.Merged{Data: value, TTL: opts.TTL, ExpiresAt: opts.ExpiresAt}
	return applied
}

func (inv *invocation) cmdDel([]request.Sibling) any {
	_, err := inv.Delete(inv.Context, string(inv.args[0]), request.WriteOptions{IfMatch: "*"})
	if errors.Is(err, request.ErrWriteConflict) { // after a failover the key has no value, whether or not our first attempt deleted it
		return 0
	}
	return writeReply(1, 0, err)
}

// expiredTTL is a sentinel TTL for an expiry time in the past, which deletes the key.
const expiredTTL time.Duration = -2

// timeUnitOf returns the time unit of a command or option, and whether its argument is a Unix time instead of a
// duration.
func timeUnitOf(name string) (unit time.Duration, absolute bool) {
	if unit = time.Second; name[0] == 'P' {
		unit = time.Millisecond
	}
	return unit, strings.HasSuffix(name, "AT") || strings.HasSuffix(name, "TIME")
}

// parseExpiryOptions converts the expiry option of SET or GETEX into write options. hasExpiry reports whether there was
// one.
func (inv *invocation) parseExpiryOptions(given map[string][][]byte) (opts request.WriteOptions, hasExpiry bool, err error) {
	for _, name := range []string{"EX", "PX", "EXAT", "PXAT", "KEEPTTL", "PERSIST"} {
		switch number := given[name]; {
		case number == nil:
			continue
		case hasExpiry:
			return opts, true, errSyntax
		case len(number) == 1:
			opts, err = inv.parseExpireTime(name, number[0])
		case name == "PERSIST":
			opts.TTL = request.NoTTL
		}
		hasExpiry = true
	}
	return opts, hasExpiry, err
}

// parseExpireTime parses the time argument of the named command or option. A TTL below request.MinTTL becomes an
// absolute expiry time, which has no minimum, and one above request.MaxTTL becomes no expiry.
func (inv *invocation) parseExpireTime(name string, number []byte) (opts request.WriteOptions, err error) {
	n, err := parseInteger(number)
	unit, absolute := timeUnitOf(name)
	left := max(0, n)
	limit := math.MaxInt64 / int64(unit/time.Millisecond)
	now := time.Now().UnixNano() / int64(unit)
	if absolute {
		left -= now
	}
	switch {
	case err != nil:
	case n <= 0 && !strings.Contains(inv.name, "EXPIRE"), unit == time.Second && n < -limit, left > limit-now: // Unix milliseconds would overflow
		err = errorf("invalid expire time in '%s' command", strings.ToLower(inv.name))
	case left > int64(request.MaxTTL/unit):
		opts.TTL = request.NoTTL
	case left <= 0 || inv.expiredInFlight:
		opts.TTL = expiredTTL
	case absolute:
		opts.ExpiresAt = time.Unix(0, n*int64(unit))
	case time.Duration(left)*unit < request.MinTTL:
		opts.ExpiresAt = time.Now().Add(time.Duration(left) * unit)
	default:
		opts.TTL = time.Duration(left) * unit
	}
	inv.hasShortTTL = !opts.ExpiresAt.IsZero() && time.Until(opts.ExpiresAt) < time.Minute
	return opts, err
}

func (inv *invocation) cmdTTL(old []request.Sibling) any {
	unit, absolute := timeUnitOf(inv.name)
	switch {
	case len(old) == 0:
		return -2
	case old[0].Expires.IsZero():
		return -1
	case absolute:
		return int(old[0].Expires.Add(unit/2).UnixNano() / int64(unit))
	}
	return int(max(0, time.Until(old[0].Expires)+unit/2) / unit)
}

// cmdExpire implements EXPIRE, PEXPIRE, EXPIREAT and PEXPIREAT. Their options NX, XX, GT and LT make them conditional
// on the current expiry.
func (inv *invocation) cmdExpire(old []request.Sibling) any {
	opts, err := inv.parseExpireTime(inv.name, inv.args[1])
	given, rest := parseOptions(inv.args[2:], "NX XX GT LT")
	switch {
	case len(rest) > 0:
		return errorf("Unsupported option %.40s", rest[0])
	case given["NX"] != nil && len(given) > 1:
		return errorf("NX and XX, GT or LT options at the same time are not compatible")
	case given["GT"] != nil && given["LT"] != nil:
		return errorf("GT and LT options at the same time are not compatible")
	case err != nil:
		return err
	case inv.command.mode == modeWrite:
		return inv.renew(opts)
	case len(old) == 0:
		return 0
	}
	at := opts.ExpiresAt
	was := old[0].Expires
	if opts.TTL == request.NoTTL { // the requested time exceeds MaxTTL, so treat it as later than any stored expiry
		at = time.Now().Add(2 * request.MaxTTL)
	} else if at.IsZero() {
		at = time.Now().Add(opts.TTL)
	}
	never := was.IsZero()
	for option, holds := range map[string]bool{"NX": never, "XX": !never, "GT": !never && at.After(was), "LT": never || at.Before(was)} {
		if given[option] != nil && !holds {
			return 0
		}
	}
	return inv.renewIfUnchanged(old[0], opts)
}

func (inv *invocation) cmdPersist(old []request.Sibling) any {
	if len(old) == 0 || old[0].Expires.IsZero() {
		return 0
	}
	return inv.renewIfUnchanged(old[0], request.WriteOptions{TTL: request.NoTTL})
}

func (inv *invocation) cmdGetEx(old []request.Sibling) any {
	given, rest := parseOptions(inv.args[1:], "PERSIST EX PX EXAT PXAT")
	opts, hasExpiry, err := inv.parseExpiryOptions(given)
	switch {
	case len(rest) > 0 || errors.Is(err, errSyntax):
		return errSyntax
	case len(old) == 0: // Redis checks the expiry time only if the key exists
		return nil
	case err == nil && hasExpiry:
		err, _ = inv.renewIfUnchanged(old[0], opts).(error)
	}
	return replyOrError(old[0].Data, err)
}

// renew changes the value's expiry unconditionally.
func (inv *invocation) renew(opts request.WriteOptions) any {
	if opts.TTL == expiredTTL {
		return inv.cmdDel(nil)
	}
	_, err := inv.Keys.Renew(inv.Context, inv.bucket, string(inv.args[0]), opts)
	return writeReply(1, 0, err)
}

// errChangedSinceRead makes readModifyWrite retry the command, and is the reply if it runs out of time.
const errChangedSinceRead = replyError(codeTryAgain + " concurrent commands keep changing the key" + notStored)

// renewIfUnchanged changes a key's expiry only if neither its value nor its expiry has changed since the command read
// them. It is for Redis commands whose reply depends on the old value or expiry.
func (inv *invocation) renewIfUnchanged(old request.Sibling, opts request.WriteOptions) any {
	if opts.TTL == expiredTTL {
		inv.newValue = &request.Merged{TTL: expiredTTL}
		return 1
	}
	opts.IfMatch, opts.IfExpires = old.ID, &old.Expires // without siblings, a key's ETag is the ID of its only version
	_, err := inv.Keys.Renew(inv.Context, inv.bucket, string(inv.args[0]), opts)
	return writeReply(1, errChangedSinceRead, err)
}

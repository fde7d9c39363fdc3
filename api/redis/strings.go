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

// errSyntax has the exact text of Redis, which some clients compare.
const errSyntax = replyError("ERR syntax error")

// replyFromValue returns a command implementation that computes its reply from the key's value with the given function,
// or replies with ifMissing if the key has no value.
func replyFromValue(ifMissing any, replyFor func(*request.Sibling) any) func(*operation) any {
	return func(op *operation) any {
		if op.Value == nil {
			return ifMissing
		}
		return replyFor(op.Value)
	}
}

// cmdGet returns the key's string, or nil if it has none.
func (op *operation) cmdGet() any {
	if op.Value == nil || isHash(op.Value) {
		return nil
	}
	return op.Value.Data
}

func (op *operation) cmdGetRange() any {
	from, err1 := parseInteger(op.args[1])
	to, err2 := parseInteger(op.args[2])
	switch err := cmp.Or(err1, err2); {
	case err != nil:
		return err
	case isHash(op.Value):
		return errWrongType
	case op.Value == nil, from < 0 && to < from:
		return ""
	}

	size := int64(op.Value.Size)
	at := func(i int64) int64 {
		if i < 0 {
			i += size
		}
		return max(0, i)
	}
	end := min(at(to), size-1) + 1
	return op.Value.Data[min(at(from), end):end]
}

func (op *operation) cmdGetDel() any {
	reply := op.cmdGet()
	op.Delete()
	return reply
}

func (op *operation) cmdAppend() any {
	value := op.args[1]
	if op.Value != nil {
		value = slices.Concat(op.Value.Data, value)
	}
	op.Set(value)
	return len(value)
}

// cmdIncr implements INCR, DECR, INCRBY and DECRBY.
func (op *operation) cmdIncr() any {
	by, was := int64(1), int64(0)
	var argErr, valueErr error
	if len(op.args) == 2 {
		by, argErr = parseInteger(op.args[1])
	}
	if op.Value != nil {
		was, valueErr = parseInteger(op.Value.Data)
	}
	if strings.HasPrefix(op.name, "DECR") {
		by = -by
	}

	sum, err := addIntegers(was, by)
	switch {
	case by == math.MinInt64 && op.name == "DECRBY":
		return errorf("decrement would overflow")
	case argErr == nil && isHash(op.Value):
		return errWrongType
	case argErr != nil || valueErr != nil:
		return errInteger
	case err != nil:
		return err
	}

	op.Set(strconv.AppendInt(nil, sum, 10))
	return int(sum)
}

func (op *operation) cmdIncrByFloat() any {
	text := []byte("0")
	if op.Value != nil {
		text = op.Value.Data
	}
	was, valueErr := parseFloat(text)
	by, argErr := parseFloat(op.args[1])
	if err := cmp.Or(valueErr, argErr); err != nil {
		return err
	}

	sum, err := addFloats(was, by)
	if err != nil {
		return err
	}
	op.Set([]byte(sum))
	return sum
}

const setOptions = "NX XX IFEQ GET KEEPTTL EX PX EXAT PXAT"

// setAliases maps each command that is shorthand for SET to the option that it implies.
var setAliases = map[string]string{"SETNX": "NX", "GETSET": "GET", "SETEX": "EX", "PSETEX": "PX"}

func (op *operation) cmdSet() any {
	value := op.args[1]
	rest := op.args[2:]
	if option := setAliases[op.name]; option != "" {
		last := len(op.args) - 1
		value = op.args[last]
		rest = append([][]byte{[]byte(option)}, op.args[1:last]...)
	}
	given, rest := parseOptions(rest, setOptions)
	expiry, hasExpiry, err := op.parseExpiryOptions(given)

	applied, notApplied := any(ok), any(nil)
	if op.name == "SETNX" {
		applied, notApplied = 1, 0
	}
	if given["GET"] != nil {
		applied = op.cmdGet()
		notApplied = applied
	}

	ifMissing, ifExists, ifEqual := given["NX"] != nil, given["XX"] != nil, given["IFEQ"] != nil
	conditionsConflict := ifMissing && ifExists || ifEqual && (ifMissing || ifExists)
	switch {
	case len(rest) > 0 || conditionsConflict:
		return errSyntax
	case err != nil:
		return err
	case isHash(op.Value) && (ifEqual || given["GET"] != nil):
		return errWrongType
	case ifMissing && op.Value != nil, ifExists && op.Value == nil, ifEqual && !op.hasData(given["IFEQ"][0]):
		return notApplied
	}

	op.Set(value)
	if isHash(op.Value) {
		op.SetContentType(request.DefaultContentType)
	}
	if !hasExpiry {
		op.SetDefaultExpiry()
	} else if given["KEEPTTL"] == nil {
		op.SetExpiry(expiry)
	}
	return applied
}

// hasData reports whether the key exists and has this value.
func (op *operation) hasData(data []byte) bool {
	return op.Value != nil && bytes.Equal(op.Value.Data, data)
}

// cmdMSetNX implements MSETNX for one key. Several would need an atomic operation on all of them.
func (op *operation) cmdMSetNX() any {
	switch {
	case len(op.args)%2 != 0:
		return errorf("wrong number of arguments for 'msetnx' command")
	case len(op.args) > 2:
		return unsupported(op.name)
	case op.Value != nil:
		return 0
	}
	op.Set(op.args[1])
	return 1
}

func (op *operation) cmdDelIfEq() any {
	if !op.hasData(op.args[1]) {
		return 0
	}
	return op.cmdDel()
}

func (op *operation) cmdDel() any {
	old := op.Value
	op.Delete()
	if old == nil {
		return 0
	}
	return 1
}

// timeUnitOf returns the time unit of a command or option, and whether its argument is a Unix time instead of a
// duration.
func timeUnitOf(name string) (unit time.Duration, absolute bool) {
	if unit = time.Second; name[0] == 'P' {
		unit = time.Millisecond
	}
	return unit, strings.HasSuffix(name, "AT") || strings.HasSuffix(name, "TIME")
}

// parseExpiryOptions returns the time in the expiry option of SET or GETEX, which is zero for KEEPTTL and PERSIST.
// hasExpiry reports whether there was such an option.
func (op *operation) parseExpiryOptions(given map[string][][]byte) (expiry time.Time, hasExpiry bool, err error) {
	for _, name := range []string{"EX", "PX", "EXAT", "PXAT", "KEEPTTL", "PERSIST"} {
		switch number := given[name]; {
		case number == nil:
			continue
		case hasExpiry:
			return expiry, true, errSyntax
		case len(number) == 1:
			expiry, err = op.parseExpireTime(name, number[0])
		}
		hasExpiry = true
	}
	return expiry, hasExpiry, err
}

// parseExpireTime parses the time argument of the named command or option. The result is never the zero time.
func (op *operation) parseExpireTime(name string, number []byte) (time.Time, error) {
	n, err := parseInteger(number)
	if err != nil {
		return time.Time{}, err
	}

	unit, absolute := timeUnitOf(name)
	unitMillis := unit.Milliseconds()
	var base int64 // in Unix milliseconds
	if !absolute {
		base = op.Now.UnixMilli()
	}

	overflows := n > (math.MaxInt64-base)/unitMillis || n < math.MinInt64/unitMillis
	if overflows || n <= 0 && !strings.Contains(op.name, "EXPIRE") {
		return time.Time{}, errorf("invalid expire time in '%s' command", strings.ToLower(op.name))
	}
	return time.UnixMilli(max(0, base+n*unitMillis)), nil
}

func (op *operation) cmdTTL() any {
	unit, absolute := timeUnitOf(op.name)
	switch {
	case op.Value == nil:
		return -2
	case op.Value.Expires.IsZero(), op.IsDefaultPending && op.HasDefaultExpiry():
		return -1
	case absolute:
		return int(op.Value.Expires.Add(unit/2).UnixNano() / int64(unit))
	}
	return int(max(0, op.Value.Expires.Sub(op.Now)+unit/2) / unit)
}

// cmdExpire implements EXPIRE, PEXPIRE, EXPIREAT and PEXPIREAT. Their options NX, XX, GT and LT make them conditional
// on the current expiry, and treat the bucket's default as none.
func (op *operation) cmdExpire() any {
	at, err := op.parseExpireTime(op.name, op.args[1])
	given, rest := parseOptions(op.args[2:], "NX XX GT LT")
	switch {
	case len(rest) > 0:
		return errorf("Unsupported option %.40s", rest[0])
	case given["NX"] != nil && len(given) > 1:
		return errorf("NX and XX, GT or LT options at the same time are not compatible")
	case given["GT"] != nil && given["LT"] != nil:
		return errorf("GT and LT options at the same time are not compatible")
	case err != nil:
		return err
	case op.Value == nil:
		return 0
	}

	was := op.Value.Expires
	never := was.IsZero() || op.HasDefaultExpiry()
	for option, holds := range map[string]bool{"NX": never, "XX": !never, "GT": !never && at.After(was), "LT": never || at.Before(was)} {
		if given[option] != nil && !holds {
			return 0
		}
	}

	op.SetExpiry(at)
	return 1
}

func (op *operation) cmdPersist() any {
	if op.Value == nil || op.Value.Expires.IsZero() {
		return 0
	}
	op.SetExpiry(time.Time{})
	return 1
}

func (op *operation) cmdGetEx() any {
	given, rest := parseOptions(op.args[1:], "PERSIST EX PX EXAT PXAT")
	expiry, hasExpiry, err := op.parseExpiryOptions(given)
	switch {
	case len(rest) > 0 || errors.Is(err, errSyntax):
		return errSyntax
	case op.Value == nil: // Redis checks the expiry time only if the key exists
		return nil
	case isHash(op.Value):
		return errWrongType
	case err != nil:
		return err
	}

	data := op.Value.Data
	if hasExpiry {
		op.SetExpiry(expiry)
	}
	return data
}

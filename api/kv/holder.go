package kv

import (
	"context"
	"strings"
	"time"
)

// LockHolder describes who has a lock.
type LockHolder struct {
	Name  string    // LockOptions.Holder, or the holder's host name
	Token int64     // the fencing token
	Until time.Time // when others may take the lock over, unless it is renewed
}

// Holder reports who has a lock, for example to find the leader of an election. It works for holders in any language.
//
// The result can be out of date as soon as it is returned, and can name a contender whose attempt is about to fail. Use
// it to route requests, and the fencing token to protect data.
func Holder(ctx context.Context, b Bucket, name string) (holder LockHolder, isHeld bool, err error) {
	claim, isHeld, err := LockOptions{}.contender(b, name).Current(ctx)
	if !isHeld {
		return LockHolder{}, false, err
	}
	return LockHolder{Name: trimRandomSuffix(claim.Holder), Token: claim.Token, Until: claim.Until}, true, nil
}

// trimRandomSuffix removes what makes a holder's name unique: a dot, and then 12 base32 digits in Go, or 16 hexadecimal
// digits in Python and JavaScript. A holder that uses the HTTP API directly has chosen its whole name.
func trimRandomSuffix(holder string) string {
	name, suffix, _ := strings.CutLast(holder, ".")
	isBase32 := len(suffix) == holderSuffixLength && strings.Trim(suffix, "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567") == ""
	isHex := len(suffix) == 16 && strings.Trim(suffix, "0123456789abcdef") == ""
	if isBase32 || isHex {
		return name
	}
	return holder
}

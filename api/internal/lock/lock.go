// Package lock implements locks with fencing tokens, for package kv and the HTTP API. A contender writes a claim to the
// lock's key and reads it back, so of two contenders at least one sees the other. docs/protocol.md has the proof.
package lock

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// DefaultTTL outlasts a coordinator failover with several retries.
const DefaultTTL = 15 * time.Second

// Claim is the value of a lock's key, which has several siblings after a race.
type Claim struct {
	Token  int64     `json:"token"`
	Holder string    `json:"holder"`
	Until  time.Time `json:"until,omitzero"` // zero once the holder has released the lock
}

// IsClaim reports whether s is a claim exactly as a Lock writes it, and not a user's value with the same fields.
func IsClaim(s request.Sibling) bool {
	var c Claim
	if s.Expires.IsZero() || json.Unmarshal(s.Data, &c) != nil {
		return false
	}
	canonical, err := json.Marshal(c)
	return err == nil && bytes.Equal(canonical, s.Data)
}

// Lock is one contender's handle on a lock.
type Lock struct {
	Get    func(context.Context, string, request.ReadOptions) (request.Value, error)
	Put    func(context.Context, string, []byte, request.WriteOptions) (request.Receipt, error)
	Policy func(context.Context) (string, error) // the bucket's conflict policy; "" if unknown
	Now    func() time.Time                      // the wall clock by which claims end
	Name   string
	Holder string // unique among the contenders
	TTL    time.Duration
}

// Acquire takes the lock, or returns request.ErrLockHeld and the claim that blocks it, if any. A failed call may leave
// a claim, which blocks other holders until it ends, but not a retry by the same holder.
func (l Lock) Acquire(ctx context.Context) (Claim, error) {
	s, err := l.readIfFree(ctx)
	if err != nil {
		return s.rival, err
	}
	if policy, err := l.Policy(ctx); err != nil && !errors.Is(err, request.ErrNoBucket) {
		return Claim{}, err
	} else if policy != "" && policy != ring.PolicySiblings {
		return Claim{}, fmt.Errorf("%w: locks require the policy siblings, because %s hides concurrent claims", request.ErrPolicy, policy)
	}

	// The stored token orders the grants whatever the clocks say. The time orders them after the key has expired, or
	// has been replaced by an older value.
	token := max(s.highest+1, l.Now().UnixMilli())
	claim := Claim{token, l.Holder, l.Now().Add(l.TTL).UTC()}

	// The condition is not needed for safety. It rejects the loser of a race before its claim can block the winner.
	o := request.WriteOptions{IfMatch: s.ETag}
	if len(s.claims) == 0 {
		o.IfNoneMatch = "*"
	}
	putErr := l.write(ctx, claim, s, o)
	if putErr != nil && !errors.Is(putErr, request.ErrPrecondition) && !errors.Is(putErr, request.ErrWriteConflict) {
		return Claim{}, putErr
	}
	if err := l.waitUntilPast(ctx, token); err != nil {
		return Claim{}, err
	}

	// Of two concurrent contenders, at least one finds the other's claim here.
	s, err = l.readIfFree(ctx)
	isOnlyClaim := len(s.claims) == 1 && s.own.Token == token
	if err == nil && putErr == nil && isOnlyClaim {
		return claim, nil
	}
	return s.rival, cmp.Or(err, fmt.Errorf("%w: a concurrent claim prevented the grant", request.ErrLockHeld))
}

// waitUntilPast waits for the end of the token's millisecond, which the put has usually outlasted. Without the wait, more
// than 1,000 grants a second would push the tokens ahead of the time. A token that is further ahead comes from a wrong
// clock, and is not waited for.
func (l Lock) waitUntilPast(ctx context.Context, token int64) error {
	left := time.UnixMilli(token + 1).Sub(l.Now())
	if left <= 0 {
		return nil
	}
	return clock.Sleep(ctx, clock.System{}, min(left, time.Millisecond))
}

// Renew extends the claim with the given token, or returns request.ErrLockLost.
func (l Lock) Renew(ctx context.Context, token int64) (Claim, error) {
	s, err := l.readIfOwned(ctx, token)
	if err != nil {
		return Claim{}, err
	} else if s.released == token {
		return Claim{}, fmt.Errorf("%w: token %d was released", request.ErrLockLost, token)
	}
	claim := Claim{token, l.Holder, l.Now().Add(l.TTL).UTC()}
	if s.own.Until.After(claim.Until) {
		claim = s.own // if this renewal fails, the holder still relies on the previous one
	}
	if err = l.write(ctx, claim, s, request.WriteOptions{}); err == nil {
		_, err = l.readIfOwned(ctx, token)
	}
	return claim, err
}

// Release ends the claim with the given token, or returns request.ErrLockLost. The key remains, to keep the token.
func (l Lock) Release(ctx context.Context, token int64) error {
	return l.ReleaseAt(ctx, token, time.Time{})
}

// ReleaseAt is like Release, but if the given time is in the future, it leaves a claim that ends then.
func (l Lock) ReleaseAt(ctx context.Context, token int64, at time.Time) error {
	s, err := l.readIfOwned(ctx, token)
	if err != nil {
		return err
	}

	claim := Claim{Token: token, Holder: l.Holder}
	if left := at.Sub(l.Now()); left > 0 {
		claim.Until = l.Now().Add(left).UTC()
	}
	return l.write(ctx, claim, s, request.WriteOptions{})
}

// snapshot is the result of a strict read of a lock's key.
type snapshot struct {
	request.Value
	claims            []Claim
	own, rival        Claim // this holder's latest claim, and one that blocks it (set by readIfFree)
	highest, released int64 // the highest token of all claims, and of the released ones
}

// read is the first step of every operation, so it also validates l.
func (l Lock) read(ctx context.Context) (s snapshot, err error) {
	if l.Holder == "" || len(l.Holder) > 256 || !utf8.ValidString(l.Holder) {
		return s, fmt.Errorf("%w: invalid lock holder %.40q: want 1 to 256 bytes of UTF-8", request.ErrBadValue, l.Holder)
	} else if l.TTL < time.Second || l.TTL > time.Hour {
		return s, fmt.Errorf("%w: lock TTL %v is out of range: want 1s to 1h", request.ErrBadValue, l.TTL)
	}
	if s.Value, err = l.Get(ctx, l.Name, request.ReadOptions{R: request.Quorum, Strict: request.On}); err != nil && !errors.Is(err, request.ErrNotFound) {
		return s, err
	}
	for _, sibling := range s.Siblings {
		var c Claim
		if json.Unmarshal(sibling.Data, &c) != nil || c.Holder == "" || c.Token <= 0 || c.Token >= 1<<53 { // exact in JavaScript
			return snapshot{}, fmt.Errorf("%w: it has another kind of value; choose another name", request.ErrNotLock)
		}
		s.claims, s.highest = append(s.claims, c), max(s.highest, c.Token)
		if c.Until.IsZero() {
			s.released = max(s.released, c.Token)
		}
		if c.Holder == l.Holder && cmp.Or(cmp.Compare(c.Token, s.own.Token), c.Until.Compare(s.own.Until)) > 0 {
			s.own = c
		}
	}
	return s, nil
}

// readIfFree fails if another holder's claim has not ended. A release also ends older claims that arrive after it.
func (l Lock) readIfFree(ctx context.Context) (snapshot, error) {
	s, err := l.read(ctx)
	for _, c := range s.claims {
		if c.Holder != l.Holder && c.Token > s.released && c.Until.After(l.Now()) {
			s.rival = c
			err = fmt.Errorf("%w by %q", request.ErrLockHeld, c.Holder)
		}
	}
	return s, err
}

func (l Lock) readIfOwned(ctx context.Context, token int64) (snapshot, error) {
	s, err := l.read(ctx)
	if err == nil && (s.highest != token || s.own.Token != token) {
		err = fmt.Errorf("%w: the latest claim is not that of %q with token %d", request.ErrLockLost, l.Holder, token)
	}
	return s, err
}

// write replaces exactly the claims in s, so that a concurrent claim survives as a sibling.
func (l Lock) write(ctx context.Context, c Claim, s snapshot, o request.WriteOptions) error {
	o.W, o.Strict, o.Unsynced = request.Quorum, request.On, request.Off
	o.Context, o.ContentType, o.TTL = s.Context, "application/json", 30*24*time.Hour // unused locks expire
	data, err := json.Marshal(c)
	if err == nil {
		_, err = l.Put(ctx, l.Name, data, o)
	}
	return err
}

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

	"github.com/hengedb/henge/internal/shed"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/clock"
)

// DefaultTTL outlasts a coordinator failover with several retries.
const DefaultTTL = 15 * time.Second

// gracePeriod is how long the put of a claim, and then its withdrawal, may each continue after the caller has given up.
const gracePeriod = 2 * time.Second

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

// Acquire takes the lock, or returns request.ErrLockHeld and the claim that blocks it, if any. A call that fails, also
// because ctx has ended, withdraws its claim. If that fails too, the claim blocks other holders until it ends, but not
// a retry by the same holder.
func (l Lock) Acquire(ctx context.Context) (Claim, error) {
	s, err := l.readIfFree(ctx)
	if err != nil {
		return s.rival, err
	}
	if policy, err := l.Policy(ctx); err != nil && !errors.Is(err, request.ErrNoBucket) {
		return Claim{}, err
	} else if policy != "" && policy != ring.PolicySiblings {
		return Claim{}, fmt.Errorf("%w: a linearizable, lww or merge bucket cannot hold locks; use another bucket, with the default policy siblings", request.ErrPolicy)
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

	// A put that we abandoned could be stored after the withdrawal.
	putCtx, cancel := withGracePeriod(ctx)
	defer cancel()
	putErr := l.write(putCtx, claim, s, o)

	result, err := l.confirm(ctx, claim, putErr)
	if err == nil || request.OutcomeOf(putErr) == request.None {
		return result, err
	}

	// The holder may still rely on an earlier grant, which this claim has replaced.
	var earlierEnd time.Time
	if s.own.Token > s.released {
		earlierEnd = s.own.Until
	}
	return result, l.Withdraw(ctx, claim, earlierEnd, err)
}

// confirm returns the result of Acquire, given that of the put of its claim.
func (l Lock) confirm(ctx context.Context, claim Claim, putErr error) (Claim, error) {
	if putErr != nil && !errors.Is(putErr, request.ErrPrecondition) && !errors.Is(putErr, request.ErrWriteConflict) {
		return Claim{}, putErr
	}
	if err := l.waitUntilPast(ctx, claim.Token); err != nil {
		return Claim{}, err
	}

	// Of two concurrent contenders, at least one finds the other's claim here.
	s, err := l.readIfFree(ctx)
	isOnlyClaim := len(s.claims) == 1 && s.own.Token == claim.Token
	if err == nil && putErr == nil && isOnlyClaim {
		return claim, abandonmentError(ctx)
	}
	return s.rival, cmp.Or(err, fmt.Errorf("%w: a concurrent claim prevented the grant", request.ErrLockHeld))
}

// abandonmentError returns an error if the caller is no longer there to receive a grant.
func abandonmentError(ctx context.Context) error {
	if request.HungUp(ctx) {
		return context.Canceled
	}
	return ctx.Err()
}

// withGracePeriod returns a context that ends gracePeriod later than ctx.
func withGracePeriod(ctx context.Context) (_ context.Context, cancel func()) {
	extended, cancelExtended := context.WithCancel(context.WithoutCancel(ctx))
	cancelDeadline := func() {}
	if deadline, ok := ctx.Deadline(); ok { // a deadline also extends the timeout of a request
		extended, cancelDeadline = context.WithDeadline(extended, deadline.Add(gracePeriod))
	}

	stop := context.AfterFunc(ctx, func() { time.AfterFunc(gracePeriod, cancelExtended) })
	return extended, func() {
		stop()
		cancelDeadline()
		cancelExtended()
	}
}

// Withdraw ends a claim whose grant the holder has not received, at the time until or, if that is zero, at once. It
// runs even if ctx has ended. It returns cause, with a remark if the claim may remain.
func (l Lock) Withdraw(ctx context.Context, claim Claim, until time.Time, cause error) error {
	if request.HasConnection(ctx) { // a node rejects the writes of a client that has hung up
		ctx = request.WithConnection(ctx, func() bool { return false })
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), gracePeriod)
	defer cancel()

	// A later claim of this holder may have been granted. So may a rival's, which the put would replace.
	s, err := l.readIfFree(ctx)
	isLatest := s.own.Token == claim.Token && s.own.Until.Equal(claim.Until)
	if err == nil && isLatest {
		// A release would also end every claim with a lower token, such as that of a rival who has missed this one.
		ended := Claim{s.highest, l.Holder, cmp.Or(until, time.Unix(0, 0).UTC())}
		err = l.write(ctx, ended, s, request.WriteOptions{})
	}

	if err != nil && !errors.Is(err, request.ErrLockHeld) {
		return fmt.Errorf("%w; cannot withdraw the claim, which may block the lock for %v (%s)", cause, l.TTL, err.Error())
	}
	return cause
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
	ctx = shed.WithRenewal(ctx)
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

// Current returns the claim with the highest token among those that have not ended, if there is one.
func (l Lock) Current(ctx context.Context) (current Claim, exists bool, err error) {
	s, err := l.read(ctx)
	for _, c := range s.claims {
		isLater := cmp.Or(cmp.Compare(c.Token, current.Token), c.Until.Compare(current.Until)) > 0
		if isLater && s.isLive(c, l.Now()) {
			current = c
		}
	}
	return current, current.Token != 0, err
}

// snapshot is the result of a strict read of a lock's key.
type snapshot struct {
	request.Value
	claims            []Claim
	own, rival        Claim // this holder's latest claim, and one that blocks it (set by readIfFree)
	highest, released int64 // the highest token of all claims, and of the released ones
}

// isLive reports whether one of the claims has not ended. A release also ends older claims that arrive after it.
func (s snapshot) isLive(c Claim, now time.Time) bool {
	return c.Token > s.released && c.Until.After(now)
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

// readIfFree fails if another holder's claim has not ended.
func (l Lock) readIfFree(ctx context.Context) (snapshot, error) {
	s, err := l.read(ctx)
	for _, c := range s.claims {
		if c.Holder != l.Holder && s.isLive(c, l.Now()) {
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

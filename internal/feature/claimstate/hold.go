package claimstate

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
)

const (
	// holdTTL outlasts a failover. Unique rejects new values for this long after a holder was killed.
	holdTTL = 30 * time.Second
	// holdInterval is the time between two rounds, each of which renews the holds and looks for new states.
	holdInterval = 500 * time.Millisecond
	// NoticeDelay is the time in which a holder normally finds a new state.
	NoticeDelay = 2 * time.Second
	// releaseTimeout bounds the last round, which also follows an interrupt.
	releaseTimeout = 10 * time.Second
)

// HoldOptions configure Hold. Targets, Buckets and Open are required.
type HoldOptions struct {
	Targets []string // the buckets that the caller is about to write
	Buckets func(context.Context) ([]wire.Bucket, error)
	Open    func(bucket string) Bucket
	// Claims describes a bucket that the caller's token cannot read. If it is nil or returns errors.ErrUnsupported,
	// the claims may be in any such bucket.
	Claims func(ctx context.Context, bucket string) (wire.Claims, error)
	// Writes must have every key that the caller may have written when it calls release. If it is nil, all records are repaired.
	Writes *Writes

	// IgnoreForbidden skips the claims that the caller's token cannot hold, instead of failing.
	IgnoreForbidden bool
}

// holder is one call of Hold.
type holder struct {
	HoldOptions
	id         string
	isNeedless bool              // no target is linearizable
	held       map[string]string // State.Records, by bucket of claims
	unreadable map[string]error  // the first rejection of a read, by bucket, because nodes log each
	isWriting  bool              // the first round has ended
	missed     string            // a bucket in which values could be claimed since then
}

// errNoListing means that it is unknown whether the targets are linearizable.
var errNoListing = errors.New("cannot list the buckets")

// Hold keeps kv.Unique from claiming values while its records or claims are written in another way, and makes it repair
// them afterwards. The caller must call release when its last write has returned.
//
// If the cluster cannot be reached at all, Hold succeeds and keeps trying, as the caller's writes do.
func Hold(ctx context.Context, o HoldOptions) (release func() error, err error) {
	h := &holder{HoldOptions: o, id: rand.Text(), held: make(map[string]string), unreadable: make(map[string]error)}
	if err := h.holdAll(ctx); err != nil && !errors.Is(err, errNoListing) {
		return nil, errors.Join(err, h.releaseAll(ctx))
	}
	if h.isNeedless {
		return func() error { return nil }, nil
	}
	h.isWriting = true

	// The rounds outlive ctx, because the caller then still waits for its writes in flight.
	roundCtx, stop := context.WithCancel(context.WithoutCancel(ctx))
	var rounds sync.WaitGroup
	rounds.Go(func() {
		for {
			select {
			case <-roundCtx.Done():
				return
			case <-time.After(holdInterval):
			}
			_ = h.holdAll(roundCtx) // the next round repeats it, and release reports the last
		}
	})

	return func() error {
		stop()
		rounds.Wait()

		lastCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), releaseTimeout)
		defer cancel()
		if err := errors.Join(h.holdAll(lastCtx), h.releaseAll(lastCtx)); err != nil {
			return fmt.Errorf("%w; if a program writes these keys with kv.Unique, call its RepairAll", err)
		}
		if h.missed != "" {
			return fmt.Errorf("kv.Unique could claim values in bucket %s meanwhile; call its RepairAll, which lists any duplicates", h.missed)
		}
		return nil
	}, nil
}

// holdAll holds the state of every bucket of claims that is a target, or whose records may be in one.
func (h *holder) holdAll(ctx context.Context) error {
	if h.isNeedless {
		return nil
	}
	buckets, err := h.Buckets(ctx)
	if err != nil {
		return fmt.Errorf("%w: %w", errNoListing, err)
	}

	buckets = slices.DeleteFunc(buckets, func(b wire.Bucket) bool { return !b.Linearizable })
	hasTarget := slices.ContainsFunc(buckets, func(b wire.Bucket) bool { return slices.Contains(h.Targets, b.Name) })
	h.isNeedless = !hasTarget && len(h.held) == 0
	if h.isNeedless {
		return nil
	}

	var errs []error
	var forbidden error // only the first, because with nodes of 0.14.0 a token for one bucket has one for every other
	for _, b := range buckets {
		switch err := h.hold(ctx, b.Name); {
		case err == nil:
		case !errors.Is(err, request.ErrForbidden):
			errs = append(errs, fmt.Errorf("bucket %s: %w", b.Name, err))
		case !h.IgnoreForbidden:
			forbidden = cmp.Or(forbidden, fmt.Errorf("cannot check bucket %s for the claims of kv.Unique: %w; use a token that may read and "+
				"write it, or add --ignore-claims if no program writes these keys with kv.Unique", b.Name, err))
		}
	}
	return errors.Join(append(errs, forbidden)...)
}

// hold holds the state of one bucket, if it has one that concerns the targets. It recreates a hold that has expired.
func (h *holder) hold(ctx context.Context, bucket string) error {
	records, isHeld := h.held[bucket]
	if !isHeld {
		claims, err := h.findClaims(ctx, bucket)
		if err != nil || !h.isAffected(bucket, claims) {
			return err
		}
		records = claims.Records
	}

	_, err := Edit(ctx, h.Open(bucket), func(state *State) bool {
		_, isHolder := state.Holders[h.id]
		hasGap := h.isWriting && !isHolder
		wasRepaired := state.IsRepaired || state.IsPartial
		if hasGap && wasRepaired {
			h.missed = bucket
		}

		next := State{Records: records, Holders: make(map[string]time.Time)}
		maps.Copy(next.Holders, state.Holders)
		next.Holders[h.id] = time.Time{}

		// Only a repair of all records finds out whether a shared value still is, and which records have it.
		mayBePartial := wasRepaired && state.Records == records && len(state.Shared) == 0
		if mayBePartial && !hasGap && h.Writes != nil {
			next.IsPartial, next.Written = true, state.Written
		}
		*state = next
		return true
	})
	if err == nil {
		h.held[bucket] = records
	}
	return err
}

// findClaims describes the claims in a bucket. If the token cannot read it, findClaims succeeds only if they are not affected.
func (h *holder) findClaims(ctx context.Context, bucket string) (wire.Claims, error) {
	if h.unreadable[bucket] == nil {
		state, err := Read(ctx, h.Open(bucket))
		if !errors.Is(err, request.ErrForbidden) {
			return state.Summary(), err
		}
		h.unreadable[bucket] = err
	}
	if h.Claims == nil || h.IgnoreForbidden {
		return wire.Claims{}, h.unreadable[bucket]
	}

	claims, err := h.Claims(ctx, bucket)
	switch {
	case errors.Is(err, errors.ErrUnsupported), err == nil && h.isAffected(bucket, claims):
		return claims, h.unreadable[bucket]
	default:
		return claims, err
	}
}

// isAffected reports whether a bucket has claims, and the caller may be about to write them or their records.
func (h *holder) isAffected(bucket string, claims wire.Claims) bool {
	hasRecords := claims.Records == "" || slices.Contains(h.Targets, claims.Records)
	return claims.Exist && (hasRecords || slices.Contains(h.Targets, bucket))
}

// releaseAll ends the holds. Their states remain, so that the next holder finds them in its first round.
func (h *holder) releaseAll(ctx context.Context) error {
	var errs []error
	for bucket, records := range h.held {
		_, err := Edit(ctx, h.Open(bucket), func(state *State) bool {
			_, isHolder := state.Holders[h.id]
			delete(state.Holders, h.id)

			next := State{Records: records, Holders: state.Holders}
			if isHolder && state.IsPartial {
				next.IsPartial, next.Written = true, state.Written
				h.Writes.addTo(&next, bucket)
			}
			*state = next
			return true
		})
		if err != nil {
			errs = append(errs, fmt.Errorf("bucket %s: %w", bucket, err))
		}
	}
	return errors.Join(errs...)
}

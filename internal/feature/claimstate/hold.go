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

// HoldOptions configure Hold. Targets and the functions are required.
type HoldOptions struct {
	Targets []string // the buckets that the caller is about to write
	Buckets func(context.Context) ([]wire.Bucket, error)
	Open    func(bucket string) Bucket

	// IgnoreForbidden skips the linearizable buckets that the caller's token cannot check or hold, instead of failing.
	IgnoreForbidden bool
}

// holder is one call of Hold.
type holder struct {
	HoldOptions
	id         string
	isNeedless bool              // no target is linearizable
	held       map[string]string // State.Records, by bucket of claims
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
	h := &holder{HoldOptions: o, id: rand.Text(), held: make(map[string]string)}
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
	var forbidden error // only the first, because a token for one bucket has one for every other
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
		state, err := Read(ctx, h.Open(bucket))
		if err != nil || state.Modified.IsZero() {
			return err
		}

		records = state.Records
		if records != "" && !slices.Contains(h.Targets, records) && !slices.Contains(h.Targets, bucket) {
			return nil
		}
	}

	_, err := Edit(ctx, h.Open(bucket), func(state *State) bool {
		if h.isWriting && state.IsRepaired {
			h.missed = bucket
		}

		holders := make(map[string]time.Time)
		maps.Copy(holders, state.Holders)
		holders[h.id] = time.Time{}
		*state = State{Records: records, Holders: holders}
		return true
	})
	if err == nil {
		h.held[bucket] = records
	}
	return err
}

// releaseAll ends the holds. Their states remain, so that the next holder finds them in its first round.
func (h *holder) releaseAll(ctx context.Context) error {
	var errs []error
	for bucket, records := range h.held {
		_, err := Edit(ctx, h.Open(bucket), func(state *State) bool {
			delete(state.Holders, h.id)
			*state = State{Records: records, Holders: state.Holders}
			return true
		})
		if err != nil {
			errs = append(errs, fmt.Errorf("bucket %s: %w", bucket, err))
		}
	}
	return errors.Join(errs...)
}

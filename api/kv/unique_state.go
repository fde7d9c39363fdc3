package kv

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/hengedb/henge/internal/feature/claimstate"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

// This file repairs the claims on first use, and after an import or a restore. Package claimstate has the invariant.

const (
	// repairPageKeys is the number of records after which a repair saves its progress, so that it ends even if every
	// caller has a short deadline.
	repairPageKeys = 128
	// repairTakeoverDelay is how long callers wait for a repair that makes no progress, before one of them continues it.
	// That caller does not wait for an import to notice a new state, so the delay must include that time.
	repairTakeoverDelay = claimstate.NoticeDelay
	// maxSharedValues bounds claimstate.State.Shared, which every call that claims a value reads.
	maxSharedValues = 1000
)

// checkClaimable returns once the claims are repaired, or ErrTaken if several records had one of the values then.
func (u Unique[T]) checkClaimable(ctx context.Context, values []string) error {
	state, err := u.awaitRepair(ctx)
	if err != nil {
		return err
	}
	for _, value := range values {
		if slices.Contains(state.Shared, claimKey(value)) {
			return &TakenError{Value: value}
		}
	}
	return nil
}

// awaitRepair returns the state of the claims once they are repaired. One caller at a time repairs them.
func (u Unique[T]) awaitRepair(ctx context.Context) (claimstate.State, error) {
	caller := rand.Text()
	for delay := claimBackoffStep; ; {
		state, err := claimstate.Read(ctx, u.Claims)
		switch {
		case err != nil:
			return state, err
		case len(state.Holders) > 0:
			return state, fmt.Errorf("%w: an import or a restore is writing the records or their claims; try again when it has ended", request.ErrNotReady)
		case state.IsRepaired && !u.needsNewRepair(state):
			return state, nil
		case u.needsNewRepair(state), state.Repairer == caller, time.Since(state.Modified).Abs() > repairTakeoverDelay:
			err = u.repairNextPage(ctx, state, caller)
		default:
			err = clock.Sleep(ctx, clock.System{}, delay)
			delay = min(2*delay, repairTakeoverDelay/4)
		}
		if err != nil {
			return state, fmt.Errorf("repair the claims: %w", err)
		}
	}
}

// needsNewRepair reports whether no repair of this bucket of records has begun, and one can.
func (u Unique[T]) needsNewRepair(state claimstate.State) bool {
	return len(state.Holders) == 0 && (state.Run == "" || u.isForeign(state))
}

// isForeign reports whether the state is known to describe another bucket of records.
func (u Unique[T]) isForeign(state claimstate.State) bool {
	return u.recordsName != "" && state.Records != "" && state.Records != u.recordsName
}

// beginRepair gives the state a new Run if it needs one, and reports whether it did.
func (u Unique[T]) beginRepair(state *claimstate.State) bool {
	if !u.needsNewRepair(*state) {
		return false
	}

	// If the claims were those of other records, name neither bucket, or two programs could restart each other's repairs.
	records := u.recordsName
	if state.Run != "" {
		records = ""
	}
	next := claimstate.State{Records: records, Run: rand.Text(), IsNew: state.Modified.IsZero()}
	if !u.isForeign(*state) {
		next.IsPartial, next.Written = state.IsPartial, state.Written
	}
	*state = next
	return true
}

// awaitHolders gives an import or a restore in progress the time to hold a new state, so that its repair does not count. A
// new application, which has no records, is spared that delay.
func (u Unique[T]) awaitHolders(ctx context.Context, state claimstate.State) error {
	if !state.IsNew {
		return nil
	}

	hasRecords := false
	for entry, err := range u.Scan(ctx, request.ScanOptions{Limit: repairPageKeys}) {
		if err != nil && entry.Key == "" {
			return err
		}
		hasRecords = true
	}
	if !hasRecords {
		return nil
	}
	return clock.Sleep(ctx, clock.System{}, claimstate.NoticeDelay)
}

// repairNextPage begins or takes over the repair, unless another caller has done so since seen was read, and repairs
// the next records.
func (u Unique[T]) repairNextPage(ctx context.Context, seen claimstate.State, caller string) error {
	state, err := claimstate.Edit(ctx, u.Claims, func(state *claimstate.State) bool {
		isAsSeen := state.Run != "" && state.Run == seen.Run && state.Repairer == seen.Repairer
		isAbandoned := isAsSeen && !state.IsRepaired && state.Repairer != caller
		if !u.beginRepair(state) && !isAbandoned {
			return false
		}
		state.Repairer = caller
		state.IsNew = state.IsNew && !isAbandoned
		return true
	})
	if err != nil || state.Repairer != caller || state.IsRepaired {
		return err
	}
	if err := u.awaitHolders(ctx, state); err != nil {
		return err
	}

	next, err := u.repairPage(ctx, state)
	if err != nil {
		return err
	}

	// The progress counts even if another caller has taken over, or slow pages could keep the repair from ending.
	_, err = claimstate.Edit(ctx, u.Claims, func(current *claimstate.State) bool {
		if current.Run != state.Run || current.Cursor != state.Cursor || len(current.Written) != len(state.Written) || current.IsRepaired {
			return false
		}
		current.IsNew = false
		current.Cursor = next.Cursor
		current.IsPartial, current.Written = next.IsPartial, next.Written
		current.IsRepaired = next.IsRepaired
		current.Shared = limitShared(slices.Concat(current.Shared, next.Shared))
		return true
	})
	return err
}

// repairPage repairs the next records of a state. It returns the fields that describe the remaining work, and the shared
// values of those records. A record that cannot be decoded has no known values, and RepairAll reports it.
func (u Unique[T]) repairPage(ctx context.Context, state claimstate.State) (claimstate.State, error) {
	if state.IsPartial {
		n := min(len(state.Written), repairPageKeys)
		rest := state.Written[n:]
		shared, err := u.repairKeys(ctx, state.Written[:n])
		return claimstate.State{IsPartial: len(rest) > 0, Written: rest, IsRepaired: len(rest) == 0, Shared: shared}, err
	}

	var page request.ScanPage
	result, err := u.repairRecords(ctx, request.ScanOptions{Cursor: state.Cursor, Limit: repairPageKeys, Page: &page})
	return claimstate.State{Cursor: page.Cursor, IsRepaired: !page.More, Shared: result.shared}, err
}

func limitShared(claimKeys []string) []string {
	claimKeys = slices.Compact(slices.Sorted(slices.Values(claimKeys)))
	return claimKeys[:min(len(claimKeys), maxSharedValues)]
}

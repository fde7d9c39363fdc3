package kv

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/hengedb/henge/internal/feature/claimstate"
	"github.com/hengedb/henge/replication/request"
)

// maxConcurrentRepairs is high enough for the writes of claims to share fsyncs.
const maxConcurrentRepairs = 32

// Repair claims the values of a record that was not written through Unique, so that [Unique.Find] finds it and no other
// record can take them. If another record has one of them too, it claims the others and returns [ErrTaken]. Change or
// delete one of the two records, and then repair the remaining one again, because the value may be left without a claim.
func (u Unique[T]) Repair(ctx context.Context, key string) error {
	taken, err := u.repairValues(ctx, key)
	switch {
	case err != nil || len(taken) == 0:
		return err
	case u.More == nil:
		return ErrTaken // programs for release 0.9.0 may compare it with ==
	}
	return &TakenError{Value: taken[0]}
}

// repairValues claims the values of a record, and returns those that another record has.
func (u Unique[T]) repairValues(ctx context.Context, key string) (taken []string, err error) {
	entry, err := u.Read(ctx, key)
	if err != nil {
		return nil, err
	}

	for _, value := range u.valuesOf(entry.Value).all {
		switch err := u.repairClaim(ctx, key, value); {
		case errors.Is(err, ErrTaken):
			taken = append(taken, value)
		case err != nil:
			return nil, err
		}
	}
	return taken, nil
}

// repairClaim claims a value that the record had when it was read.
func (u Unique[T]) repairClaim(ctx context.Context, key, value string) error {
	for range maxClaimAttempts {
		claimErr := u.claim(ctx, key, value)
		if errors.Is(claimErr, request.ErrPrecondition) {
			continue
		}

		// An owner that cannot be decoded may have the value. An error would keep the repair, and so every other value, waiting.
		if errors.Is(claimErr, errUndecodable) {
			claimErr = &TakenError{Value: value}
		}
		if !errors.Is(claimErr, ErrTaken) {
			return claimErr
		}

		// It is no duplicate if the record has given up the value meanwhile.
		entry, err := u.Read(ctx, key)
		if request.IsAbsent(err) || err == nil && !u.valuesOf(entry.Value).has(value) {
			return nil
		}
		return cmp.Or(err, claimErr)
	}
	return fmt.Errorf("%w: other callers keep swapping the claim; try again", request.ErrContended)
}

// RepairAll scans the records, and calls [Unique.Repair] for those that lack a claim. It returns the sorted keys of the
// records with a value that another record has claimed. Resolve those, and call it again until it returns none. Until then,
// no record can take one of those values, of which up to 1,000 are remembered.
//
// Other callers may keep writing, but can take a value until its record is repaired, which makes that record a duplicate.
// If records cannot be decoded, RepairAll repairs the others and returns the first such error. It is safe to repeat.
//
// RepairAll then deletes the claims of values that no record has, such as those of expired records, unless its token may
// not list Claims. It judges that by its own Value and More, which must therefore be those of every writer.
func (u Unique[T]) RepairAll(ctx context.Context) (duplicates []string, err error) {
	before, err := claimstate.Edit(ctx, u.Claims, u.beginRepair)
	if err != nil {
		return nil, err
	}
	if err := u.awaitHolders(ctx, before); err != nil {
		return nil, err
	}
	result, err := u.repairRecords(ctx, request.ScanOptions{AnyOrder: true})
	if err != nil {
		return result.duplicates, err
	}

	// Spare the other callers their repair, unless an import or a restore has overlapped this one.
	shared := limitShared(result.shared)
	_, err = claimstate.Edit(ctx, u.Claims, func(state *claimstate.State) bool {
		isRecorded := state.IsRepaired && slices.Equal(state.Shared, shared)
		if before.Run == "" || state.Run != before.Run || isRecorded {
			return false
		}
		*state = claimstate.State{Records: state.Records, Run: state.Run, IsRepaired: true, Shared: shared}
		return true
	})
	if err == nil {
		err = u.releaseUnused(ctx)
	}
	return result.duplicates, cmp.Or(err, result.decodeErr)
}

// repairResult is what repairRecords has found.
type repairResult struct {
	duplicates []string // the sorted keys of the records with a value that another has claimed
	shared     []string // the claim keys of those values
	decodeErr  error    // of the first record that cannot be decoded
}

// repairRecords claims the unclaimed values of the records that a scan lists.
func (u Unique[T]) repairRecords(ctx context.Context, o request.ScanOptions) (repairResult, error) {
	var result repairResult
	var mu sync.Mutex // guards duplicates and shared
	repairs, repairCtx := errgroup.WithContext(ctx)
	repairs.SetLimit(maxConcurrentRepairs)

	var scanErr error
	for entry, err := range u.Scan(repairCtx, o) {
		if err != nil && entry.Key != "" {
			result.decodeErr = cmp.Or(result.decodeErr, err)
			continue
		}
		if err != nil {
			scanErr = err
			break
		}

		repairs.Go(func() error {
			taken, err := u.repairIfUnclaimed(repairCtx, entry)
			if err != nil && !request.IsAbsent(err) {
				return fmt.Errorf("repair %q: %w", entry.Key, err)
			}

			mu.Lock()
			defer mu.Unlock()
			if len(taken) > 0 {
				result.duplicates = append(result.duplicates, entry.Key)
			}
			for _, value := range taken {
				result.shared = append(result.shared, claimKey(value))
			}
			return nil
		})
	}

	err := cmp.Or(repairs.Wait(), scanErr)
	slices.Sort(result.duplicates)
	return result, err
}

// repairKeys is like repairRecords for the records with the given keys, which need not exist. It returns repairResult.shared.
// It swaps even the claims that name their record, so that a release which began before the import fails.
func (u Unique[T]) repairKeys(ctx context.Context, keys [][]byte) (shared []string, err error) {
	repairs, ctx := errgroup.WithContext(ctx)
	repairs.SetLimit(maxConcurrentRepairs)

	taken := make([][]string, len(keys))
	for i, key := range keys {
		repairs.Go(func() (err error) {
			taken[i], err = u.repairKey(ctx, string(key))
			if err != nil && !request.IsAbsent(err) && !errors.Is(err, errUndecodable) {
				return fmt.Errorf("repair %q: %w", key, err)
			}
			return nil
		})
	}
	err = repairs.Wait()

	for _, value := range slices.Concat(taken...) {
		shared = append(shared, claimKey(value))
	}
	return shared, err
}

func (u Unique[T]) repairKey(ctx context.Context, key string) (taken []string, err error) {
	value, err := u.Records.Get(ctx, key, request.ReadOptions{})
	if err != nil {
		return nil, err
	}
	stored, err := u.decodeRecord(value.Latest())
	if err != nil || !stored.exists {
		return nil, err
	}
	return u.repairValues(ctx, key)
}

func (u Unique[T]) repairIfUnclaimed(ctx context.Context, entry Entry[T]) (taken []string, err error) {
	for _, value := range u.valuesOf(entry.Value).all {
		claim, err := u.Claims.Get(ctx, claimKey(value), request.ReadOptions{})
		if err != nil && !request.IsAbsent(err) {
			return nil, err
		}
		if string(claim.Latest()) != entry.Key {
			return u.repairValues(ctx, entry.Key)
		}
	}
	return nil, nil
}

// releaseUnused scans the claims, and deletes those that no record needs.
func (u Unique[T]) releaseUnused(ctx context.Context) error {
	releases, ctx := errgroup.WithContext(ctx)
	releases.SetLimit(maxConcurrentRepairs)

	for claim, err := range u.Claims.Scan(ctx, request.ScanOptions{Values: true, AnyOrder: true}) {
		if errors.Is(err, request.ErrForbidden) {
			break // the rest of RepairAll does not need this right, and unused claims block nothing
		}
		if err != nil {
			return cmp.Or(releases.Wait(), fmt.Errorf("scan the claims: %w", err))
		}
		if len(claim.Key) == 2*sha256.Size {
			releases.Go(func() error { return u.releaseIfUnused(ctx, claim) })
		}
	}
	return releases.Wait()
}

// releaseIfUnused deletes a claim if the record that it names has neither its value nor an intent for it. Unlike release,
// it clears no intent, so it does not make a concurrent write start over.
//
// The claim has been read before the record. A writer that had swapped it by then has an intent or the value, unless it
// must start over anyway. Any other writer has yet to swap it, which either follows the delete or makes it fail.
func (u Unique[T]) releaseIfUnused(ctx context.Context, claim request.Entry) error {
	owner, err := u.Records.Get(ctx, string(claim.Value.Latest()), request.ReadOptions{})
	if err != nil && !request.IsAbsent(err) {
		return fmt.Errorf("read the record of claim %q: %w", claim.Key, err)
	}
	if slices.ContainsFunc(owner.Siblings, func(version request.Sibling) bool { return u.mayNeedClaim(version, claim.Key) }) {
		return nil
	}

	_, err = u.Claims.Delete(ctx, claim.Key, request.WriteOptions{IfMatch: claim.Value.ETag})
	if err != nil && !errors.Is(err, request.ErrPrecondition) {
		return fmt.Errorf("release claim %q: %w", claim.Key, err)
	}
	return nil
}

// mayNeedClaim reports whether a record has or intends the value of a claim, or cannot be decoded.
func (u Unique[T]) mayNeedClaim(version request.Sibling, key string) bool {
	stored, err := u.decodeRecord(version.Data)
	hasValue := slices.ContainsFunc(stored.values.all, func(value string) bool { return claimKey(value) == key })
	return err != nil || hasValue || strings.Contains(version.Meta[intentMeta], key)
}

package records

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

var (
	errSiblings   = errors.New("the key has siblings, but the bucket keeps one value per key")
	errAllExpired = errors.New("all siblings have expired")
)

// writeSiblings makes one attempt to write a record with siblings, in the way that the bucket's conflict policy allows.
func (im *importer) writeSiblings(ctx context.Context, r Record, o request.WriteOptions, seen *request.Context) error {
	policy, err := im.bucket.Policy(ctx)
	if errors.Is(err, request.ErrNoBucket) {
		policy = ring.PolicySiblings // that of the bucket which our put creates
	} else if err != nil {
		return err
	}

	live := slices.DeleteFunc(slices.Clone(r.Siblings), func(s Record) bool { return im.expiresWithin(s, 0) })
	if policy == ring.PolicyLWW && im.opts.KeepExisting {
		o.IfNoneMatch = "*" // a causal context protects no put that follows the read
	}
	if policy == ring.PolicySiblings || len(live) < 2 {
		return im.putSiblings(ctx, r, o, seen)
	}
	if im.opts.KeepLatest == nil {
		im.tally.unresolved.Add(1)
		return errSiblings
	}

	// A merge bucket gets all siblings, oldest first, because it keeps the fields that do not conflict.
	slices.SortStableFunc(live, func(a, b Record) int { return a.At.Compare(b.At) })
	r.Siblings = live
	if policy == ring.PolicyLWW {
		r.Siblings = live[len(live)-1:]
		err = im.putSiblings(ctx, r, o, seen)
	} else {
		err = im.writeMerged(ctx, r, o)
	}
	if err == nil {
		im.opts.KeepLatest.Add(r.Key)
	}
	return err
}

// putSiblings writes each sibling of r as a separate put. All puts carry the same causal context, from one read of the
// key, so that they supersede the stored value but remain concurrent with each other.
func (im *importer) putSiblings(ctx context.Context, r Record, o request.WriteOptions, seen *request.Context) error {
	// A retry reuses the first read, or it would supersede the siblings that were already written.
	if *seen == "" {
		current, err := im.readUnlessLock(ctx, r, o)
		switch {
		case err == nil && im.opts.KeepExisting && !isStrictSubset(current.Siblings, r.Siblings):
			return errKept
		case err != nil && !errors.Is(err, request.ErrNotFound):
			return err
		}
		*seen = current.Context
	}

	result := errAllExpired
	for i, sibling := range r.Siblings {
		if im.expiresWithin(sibling, 0) {
			continue
		}
		one := im.writeOptions(sibling, fmt.Sprintf("%s-%d", o.OpID, i))
		one.Context = *seen
		one.RetryAge = o.RetryAge
		one.IfNoneMatch = o.IfNoneMatch
		if _, err := im.bucket.Put(ctx, r.Key, sibling.Value, one); err == nil {
			result = nil
		} else if errors.Is(err, request.ErrPrecondition) && o.IfNoneMatch != "" {
			return errKept
		} else if !im.expiredInFlight(sibling, err) {
			return err
		}
	}
	return result
}

// isStrictSubset reports whether the stored siblings are some, but not all, of a record's siblings, which is what an
// interrupted import leaves behind.
func isStrictSubset(current []request.Sibling, all []Record) bool {
	return len(current) < len(all) && !slices.ContainsFunc(current, func(s request.Sibling) bool {
		return !slices.ContainsFunc(all, func(r Record) bool { return bytes.Equal(r.Value, s.Data) })
	})
}

// maxResolvedKeys limits the keys that ResolvedKeys names.
const maxResolvedKeys = 20

// ResolvedKeys collects the keys whose siblings were reduced to one value. It is safe for concurrent use.
type ResolvedKeys struct {
	mu    sync.Mutex
	count int
	first []string
}

// Add records a key.
func (k *ResolvedKeys) Add(key string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.count++
	if k.count <= maxResolvedKeys {
		k.first = append(k.first, strconv.Quote(key))
	} else if k.count == maxResolvedKeys+1 {
		k.first = append(k.first, "...")
	}
}

// Report passes a message that names the keys to warn, unless there are none.
func (k *ResolvedKeys) Report(warn func(string)) {
	k.mu.Lock()
	count, names := k.count, strings.Join(k.first, ", ")
	k.mu.Unlock()
	if count > 0 {
		warn(fmt.Sprintf("the latest value wins in %s with siblings: %s", humanize.Count(count, "key"), names))
	}
}

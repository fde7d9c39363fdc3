package backup

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/cmd/henge/internal/records"
	"github.com/hengedb/henge/internal/feature/claimstate"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

const (
	// sampledKeys is the number of keys that are compared although the target has a verified record. They reveal a bucket
	// that was emptied after its restore.
	sampledKeys = 16
	// expiryMargin is how long before its expiry a value may be absent. It exceeds the error of clusterClock.
	expiryMargin = 5 * time.Second
)

// comparison checks a target bucket against the restore point that a catch-up has reached. A catch-up writes no unchanged
// key, so it would otherwise succeed on a bucket that did not hold its starting point.
type comparison struct {
	backup *chainReader // unread
	target Keys
	scan   request.ScanOptions
	policy string // of the target
	now    func() time.Time
}

func differenceError(key, difference string) error {
	return fmt.Errorf("key %q %s, so the target did not hold the point from which it caught up, or has been written to; "+
		"pass an earlier point to --catch-up-from, or drop the target bucket and restore it again", key, difference)
}

func (c *comparison) checkSample(ctx context.Context) error {
	for range sampledKeys {
		record, err := c.backup.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err == nil {
			err = c.checkKey(ctx, record)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkAll compares every key of both sides, with about 70 bytes of memory for each. Most have the same encoding on
// both sides, and only the others are read one by one.
func (c *comparison) checkAll(ctx context.Context) error {
	withValues := c.scan
	withValues.Values = true
	unmatched := map[digest]digest{} // the content of the target, by key
	for entry, err := range c.target.Scan(ctx, withValues) {
		var line strings.Builder
		if err == nil {
			err = records.Encode(&line, records.LineOf(entry))
		}
		if err != nil {
			return fmt.Errorf("scan the target to compare it with the backup: %w", err)
		}
		unmatched[digestOf(entry.Key)] = contentDigest(line.String())
	}

	delete(unmatched, digestOf(claimstate.Key)) // it is never restored

	err := c.backup.forEach(func(record records.Record) error {
		key := digestOf(record.Key)
		content := unmatched[key]
		delete(unmatched, key)
		if content == contentDigest(string(record.Raw)) {
			return nil
		}
		return c.checkKey(ctx, record)
	})
	if err != nil || len(unmatched) == 0 {
		return err
	}

	// Only hashes were kept, so the keys that the backup lacks are listed again.
	for entry, err := range c.target.Scan(ctx, c.scan) {
		if _, isExtra := unmatched[digestOf(entry.Key)]; err == nil && isExtra {
			err = c.checkKey(ctx, records.Record{Key: entry.Key, Deleted: true})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkKey fails unless the target has what a restore of record would have left by now.
func (c *comparison) checkKey(ctx context.Context, record records.Record) error {
	value, err := c.target.Get(ctx, record.Key, request.ReadOptions{R: request.Quorum, Strict: request.On, Timeout: PageTimeout})
	switch {
	case err != nil && !isAbsent(err):
		return fmt.Errorf("compare key %q with the backup: %w", record.Key, err)
	case kv.IsLock(value): // a restore never replaces one
		return nil
	case record.Deleted && err == nil:
		return differenceError(record.Key, "is in the target but not in the backup")
	case record.Deleted:
		return nil
	}

	// Every stored value must be one of the allowed ones, and every required one must be stored.
	allowed := record.Siblings
	if allowed == nil {
		allowed = []records.Record{record}
	}
	required := slices.Clone(allowed)
	if c.policy != ring.PolicySiblings { // only the latest sibling is sure to survive
		slices.SortStableFunc(required, func(a, b records.Record) int { return a.At.Compare(b.At) })
		required = required[len(required)-1:]
	}
	required = slices.DeleteFunc(required, func(want records.Record) bool { return c.mayHaveExpired(want.Expires) })

	if len(value.Siblings) == 0 && len(required) > 0 {
		return differenceError(record.Key, "is missing")
	}
	if c.policy == ring.PolicyMerge && len(allowed) > 1 { // the siblings were merged into a document that equals none of them
		return nil
	}
	for _, got := range value.Siblings {
		isEqual := func(want records.Record) bool { return c.isEqual(got, want) }
		if !slices.ContainsFunc(allowed, isEqual) {
			return differenceError(record.Key, "differs from the backup")
		}
		required = slices.DeleteFunc(required, isEqual)
	}
	if len(required) > 0 {
		return differenceError(record.Key, "lacks a sibling")
	}
	return nil
}

func (c *comparison) mayHaveExpired(expiry time.Time) bool {
	return !expiry.IsZero() && expiry.Before(c.now().Add(expiryMargin))
}

func (c *comparison) isEqual(got request.Sibling, want records.Record) bool {
	if got.Expires.Sub(want.Expires).Abs() > time.Second {
		return false
	}
	if c.policy == ring.PolicyMerge {
		return c.isEqualDocument(got.Data, want)
	}
	return bytes.Equal(got.Data, want.Value) && got.ContentType == want.ContentType && maps.Equal(got.Meta, want.Meta)
}

// isEqualDocument ignores the order of fields, and the top-level fields of which a part may have expired.
func (c *comparison) isEqualDocument(got []byte, want records.Record) bool {
	var parts []struct {
		Path    string    `json:"path"` // a JSON Pointer
		Expires time.Time `json:"expires_at"`
	}
	if want.FieldExpiry != nil && json.Unmarshal(want.FieldExpiry, &parts) != nil {
		return false
	}

	var documents [2]map[string]any
	for i, data := range [][]byte{got, want.Value} {
		decoder := json.NewDecoder(bytes.NewReader(data))
		decoder.UseNumber()
		if decoder.Decode(&documents[i]) != nil {
			return bytes.Equal(got, want.Value)
		}
		for _, part := range parts {
			if c.mayHaveExpired(part.Expires) {
				field, _, _ := strings.Cut(strings.TrimPrefix(part.Path, "/"), "/")
				delete(documents[i], strings.NewReplacer("~1", "/", "~0", "~").Replace(field))
			}
		}
	}
	return reflect.DeepEqual(documents[0], documents[1])
}

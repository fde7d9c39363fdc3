// Package buckets creates buckets from partial settings, for the HTTP routes and the embedding API. Programs do that at
// every start, so settings that they leave open, such as an operator's quota, must not make it fail.
package buckets

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// Admin is the part of api.Admin that this package uses.
type Admin interface {
	// Bucket returns request.ErrNoBucket unless this node's cluster state, which may be stale, lists the bucket.
	Bucket(name string) (ring.Bucket, error)
	// CreateBucket fails with request.ErrBucketExists if the bucket exists and any setting but Restored differs.
	CreateBucket(ctx context.Context, b ring.Bucket) (ring.Bucket, error)
	// SetBucket calls change with the latest settings, and writes nothing if it returns them unchanged.
	SetBucket(ctx context.Context, name string, change func(ring.Bucket) (ring.Bucket, error)) (ring.Bucket, error)
}

// Create creates a bucket, or checks that an existing one has the settings in change.
func Create(ctx context.Context, admin Admin, name string, change wire.BucketChange) (ring.Bucket, error) {
	return createOrEdit(ctx, admin, name, change, func(existing ring.Bucket) (ring.Bucket, error) {
		wanted, err := change.Apply(existing)
		if err != nil || wanted == existing || wanted.Policy != existing.Policy || wanted.Linearizable != existing.Linearizable {
			return wanted, err // SetBucket rejects a change of an immutable property
		}
		if wanted.TTLScope == ring.TTLScopeUnchosen { // only the TTL that implies it differs
			wanted.TTLScope = existing.TTLScope
		}
		return existing, fmt.Errorf("%w: bucket %q has %s; change that with \"henge bucket set %s\", or use EnsureBucket",
			request.ErrBucketExists, name, describeDifferences(wire.BucketOf(existing), wire.BucketOf(wanted)), name)
	})
}

// Ensure creates a bucket, or applies change to an existing one.
func Ensure(ctx context.Context, admin Admin, name string, change wire.BucketChange) (ring.Bucket, error) {
	return createOrEdit(ctx, admin, name, change, change.Apply)
}

func createOrEdit(ctx context.Context, admin Admin, name string, change wire.BucketChange, edit func(ring.Bucket) (ring.Bucket, error)) (ring.Bucket, error) {
	fresh, err := change.Apply(ring.Bucket{Name: name})
	if err != nil {
		return fresh, err
	}

	// SetBucket would wait behind the creation of other buckets, only to find that this one is missing.
	b, err := admin.Bucket(name)
	if !errors.Is(err, request.ErrNoBucket) {
		b, err = admin.SetBucket(ctx, name, edit)
	}
	if !errors.Is(err, request.ErrNoBucket) {
		return b, err
	}

	b, err = admin.CreateBucket(ctx, fresh)
	if errors.Is(err, request.ErrBucketExists) || err == nil && b.Restored != fresh.Restored {
		return admin.SetBucket(ctx, name, edit) // another program has just created it, or this node was behind
	}
	return b, err
}

// describeDifferences lists the settings that differ, under their JSON names.
func describeDifferences(existing, wanted wire.Bucket) string {
	var differences []string
	for field, has := range reflect.ValueOf(existing).Fields() {
		if want := reflect.ValueOf(wanted).FieldByIndex(field.Index); !has.Equal(want) {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			differences = append(differences, fmt.Sprintf("%s %#v instead of %#v", name, has, want))
		}
	}
	return strings.Join(differences, ", and ")
}

package main

import (
	"errors"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/internal/exit"
	"github.com/hengedb/henge/internal/testutil/must"
)

// A program's CreateBucket keeps working after an operator has set a quota, and a real difference is named.
func TestCreateBucket_Embedded(t *testing.T) {
	ctx := t.Context()
	node := must.Get(henge.OpenInMemory(ctx, henge.Options{Partitions: 8}))(t)
	defer func() { must.Do(t, node.Close()) }()
	must.Do(t, node.Ready(ctx))

	settings := henge.BucketChange{Policy: new("lww"), Changes: new(true)}
	must.Get(node.CreateBucket(ctx, "index", settings))(t)
	must.Get(node.SetBucket(ctx, "index", henge.BucketChange{QuotaBytes: new(int64(1 << 30))}))(t)
	must.Get(node.CreateBucket(ctx, "index", settings))(t)

	settings.TTL = new("1h")
	if _, err := node.CreateBucket(ctx, "index", settings); !errors.Is(err, henge.ErrBucketExists) {
		t.Fatalf("create with another TTL: %v", err)
	}
	if b := must.Get(node.EnsureBucket(ctx, "index", settings))(t); b.TTL == "none" || b.QuotaBytes != 1<<30 {
		t.Errorf("after EnsureBucket, the bucket is %+v", b)
	}
}

func TestCreateBucket_Command(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "bucket", "create", "index", "--policy", "lww", "--update")
	s.run(exit.OK, "bucket", "set", "index", "--quota", "1GiB")
	s.run(exit.OK, "bucket", "create", "index", "--policy", "lww")

	r := s.run(exit.Conflict, "bucket", "create", "index", "--ttl", "1h", "--strict")
	wantContains(t, "the error", r.err, `ttl "none" instead of "1h`, "strict false instead of true")
	r = s.run(exit.Conflict, "bucket", "create", "index", "--policy", "siblings", "--update")
	wantContains(t, "the error", r.err, "policy lww")

	s.run(exit.OK, "bucket", "create", "index", "--ttl", "1h", "--update")
	s.run(exit.OK, "bucket", "create", "index", "--ttl", "60m", "--quota", "1GiB")
}

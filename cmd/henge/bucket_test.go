package main

import (
	"testing"

	"github.com/hengedb/henge/cmd/henge/internal/exit"
)

func TestBucket_CreateSetList(t *testing.T) {
	s := startNode(t)
	wantContains(t, "create", s.run(exit.OK, "bucket", "create", "carts", "--owner", "shop", "--policy", "lww").out, "carts", "shop", "lww")
	s.run(exit.OK, "bucket", "create", "carts", "--owner", "shop", "--policy", "lww")
	s.run(exit.Conflict, "bucket", "create", "carts", "--policy", "siblings")
	wantContains(t, "set", s.run(exit.OK, "bucket", "set", "carts", "--w", "one", "--sync=false", "--require-context", "--ttl", "90s").out, "shop", "required", "1m30s")
	var b struct {
		Name, Owner, Policy, R, W string
		Sync, Strict              bool
		RequireContext            bool `json:"require_context"`
	}
	s.runJSON(&b, "bucket", "show", "carts")
	if b.Name != "carts" || b.Owner != "shop" || b.Policy != "lww" || b.R != "default" || b.W != "1" || b.Sync || b.Strict || !b.RequireContext {
		t.Errorf("got bucket %+v", b)
	}
	wantContains(t, "list", s.run(exit.OK, "bucket", "list").out, "NAME", "carts", "default")
	wantContains(t, "a put without context", s.run(exit.Conflict, "put", "k", "v", "--bucket", "carts").err, "owner shop")
	wantContains(t, "names", s.run(exit.OK, "__complete", "bucket", "set", "").out, "carts\n", "default\n")
	wantContains(t, "policies", s.run(exit.OK, "__complete", "bucket", "create", "x", "--policy", "").out, "lww\n")
}

func TestBucket_DropNeedsConfirmation(t *testing.T) {
	s := startNode(t)
	s.run(exit.OK, "bucket", "create", "carts", "--owner", "shop")
	s.run(exit.OK, "put", "k", "v", "--bucket", "carts")
	wantContains(t, "confirmation prompt", s.runStdin(exit.Failure, "no\n", "bucket", "drop", "carts").err, "owner: shop")
	s.run(exit.Usage, "bucket", "drop", "carts", "--output", "json")
	s.run(exit.OK, "get", "k", "--bucket", "carts")
	wantContains(t, "after confirmation", s.runStdin(exit.OK, "yes\n", "bucket", "drop", "carts").out, "dropped carts")
	s.run(exit.NotFound, "bucket", "show", "carts")
	s.run(exit.NotFound, "bucket", "drop", "carts", "--yes")
	s.run(exit.OK, "put", "k", "v")
	s.run(exit.OK, "bucket", "drop", "default", "--yes")
	s.run(exit.NotFound, "get", "k")
	s.run(exit.OK, "put", "k", "v")
}

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// The manual's shopping cart examples run verbatim, and each merges two concurrent writes.
func TestManual_CartExamples(t *testing.T) {
	must.SkipUnlessLong(t)
	t.Parallel()
	for language, cart := range map[string]struct{ program, file, key, want string }{
		"sh": {"bash", "cart.sh", "bob", "milk, bread, honey"},
		"go": {"go run", "cart.go", "carol", `["apple","honey","pear"]`},
	} {
		t.Run(language, func(t *testing.T) {
			program := strings.Fields(cart.program)
			if _, err := exec.LookPath(program[0]); err != nil {
				t.Skip(err)
			}
			s := startNode(t)
			manual := strings.ReplaceAll(readManualPage(t, "concurrent-writes.md"), "http://127.0.0.1:7420", s.url)
			code := regexp.MustCompile("(?s)```" + language + "\n(.*?)```").FindStringSubmatch(manual)
			if code == nil {
				t.Fatal("the manual has no example in this language")
			}
			file := filepath.Join(t.TempDir(), cart.file)
			must.Do(t, os.WriteFile(file, []byte(code[1]), 0o600))
			putSiblings(t, s.url, "carol", `["apple"]`, `["pear"]`)
			if out, err := exec.CommandContext(t.Context(), program[0], append(program[1:], file)...).CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			if got := httpGet(t, s.url+"/v1/buckets/carts/keys/"+cart.key); got != cart.want {
				t.Errorf("cart is %s, want %s", got, cart.want)
			}
		})
	}
}

// putSiblings writes values concurrently, so that they become siblings.
func putSiblings(t *testing.T, url, key string, values ...string) {
	t.Helper()
	c := must.Get(client.New(client.Options{URLs: []string{url}, Pinned: true}))(t)
	defer c.Close()                                                              //nolint:errcheck // no calls are in flight
	nothing, _ := c.Bucket("carts").Get(t.Context(), key, request.ReadOptions{}) // "not found" still returns a context
	for _, value := range values {
		must.Get(c.Bucket("carts").Put(t.Context(), key, []byte(value), request.WriteOptions{Context: nothing.Context}))(t)
	}
}

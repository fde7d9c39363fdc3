package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/request"
)

// The manual's shopping cart examples run verbatim, and each merges two concurrent writes.
func TestManual_CartExamples(t *testing.T) {
	must.SkipIfShort(t)
	t.Parallel()
	for language, cart := range map[string]struct{ program, file, key, want string }{
		"sh":     {"bash", "cart.sh", "bob", "milk, bread, honey"},
		"go":     {"go run", "cart.go", "carol", `["apple","honey","pear"]`},
		"python": {"python3", "cart.py", "carol", `["apple", "milk", "pear"]`},
		"js":     {"node", "cart.mjs", "carol", `["apple","bread","pear"]`},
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
			dir := t.TempDir()
			must.Do(t, os.CopyFS(dir, os.DirFS(filepath.Join("..", "..", "docs", "clients"))))
			file := filepath.Join(dir, cart.file)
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

// Without a merge function, the example clients raise an error on siblings, and the error carries all the values.
func TestManual_ClientsRejectUnmergedSiblings(t *testing.T) {
	must.SkipIfShort(t)
	s := startNode(t)
	putSiblings(t, s.url, "carol", `["apple"]`, `["pear"]`)
	for program, code := range map[string]string{
		"python3": "from henge import *\nb = Bucket('URL', 'carts')\ntry: b.get('carol')\nexcept Conflict as e: b.put('a/b', e.args[1])\nassert b.get('none') is None",
		"node": "import { Bucket, Conflict } from './henge.mjs'\nconst b = new Bucket('URL', 'carts')\n" +
			"await b.get('carol').catch(e => { if (!(e instanceof Conflict)) throw e; return b.put('a/b', e.cause) })\nif (await b.get('none') !== null) throw 1",
	} {
		t.Run(program, func(t *testing.T) {
			if _, err := exec.LookPath(program); err != nil {
				t.Skip(err)
			}
			flags := map[string][]string{"python3": {"-B", "-c"}, "node": {"--input-type=module", "-e"}}[program]
			run := exec.CommandContext(t.Context(), program, append(flags, strings.ReplaceAll(code, "URL", s.url))...)
			run.Dir = filepath.Join("..", "..", "docs", "clients")
			if out, err := run.CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			got := strings.ReplaceAll(httpGet(t, s.url+"/v1/buckets/carts/keys/a%2Fb"), " ", "")
			if !strings.Contains(got, `["apple"]`) || !strings.Contains(got, `["pear"]`) {
				t.Errorf("the conflict error carried %s", got)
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

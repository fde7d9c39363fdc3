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

// The carts of the manual run as they stand there. Each merges what two others have put into it.
func TestTheManualsCartsRun(t *testing.T) {
	must.HaveTime(t)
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
			s := node(t)
			manual := strings.ReplaceAll(page(t, "concurrent-writes.md"), "http://127.0.0.1:7420", s.url)
			code := regexp.MustCompile("(?s)```" + language + "\n(.*?)```").FindStringSubmatch(manual)
			if code == nil {
				t.Fatal("the manual has no such cart")
			}
			dir := t.TempDir()
			must.Do(t, os.CopyFS(dir, os.DirFS(filepath.Join("..", "..", "docs", "clients"))))
			file := filepath.Join(dir, cart.file)
			must.Do(t, os.WriteFile(file, []byte(code[1]), 0o600))
			putBeside(t, s.url, "carol", `["apple"]`, `["pear"]`)
			if out, err := exec.CommandContext(t.Context(), program[0], append(program[1:], file)...).CombinedOutput(); err != nil { //nolint:gosec // the manual's own
				t.Fatalf("%v: %s", err, out)
			}
			if got := text(t, s.url+"/v1/buckets/carts/keys/"+cart.key); got != cart.want {
				t.Errorf("the cart holds %s, want %s", got, cart.want)
			}
		})
	}
}

// A client without a merge refuses several values. It tells them, so that a program can go on.
func TestTheManualsClientsRefuseSeveralValuesWithoutAMerge(t *testing.T) {
	must.HaveTime(t)
	s := node(t)
	putBeside(t, s.url, "carol", `["apple"]`, `["pear"]`)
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
			run := exec.CommandContext(t.Context(), program, append(flags, strings.ReplaceAll(code, "URL", s.url))...) //nolint:gosec // as above
			run.Dir = filepath.Join("..", "..", "docs", "clients")
			if out, err := run.CombinedOutput(); err != nil {
				t.Fatalf("%v: %s", err, out)
			}
			got := strings.ReplaceAll(text(t, s.url+"/v1/buckets/carts/keys/a%2Fb"), " ", "")
			if !strings.Contains(got, `["apple"]`) || !strings.Contains(got, `["pear"]`) {
				t.Errorf("the program was told %s", got)
			}
		})
	}
}

// putBeside stores values that have not seen each other.
func putBeside(t *testing.T, url, key string, values ...string) {
	t.Helper()
	c := must.Get(client.New(client.Options{URLs: []string{url}, Pinned: true}))(t)
	defer c.Close()                                                              //nolint:errcheck // its calls are over
	nothing, _ := c.Bucket("carts").Get(t.Context(), key, request.ReadOptions{}) // not found, with a context
	for _, value := range values {
		must.Get(c.Bucket("carts").Put(t.Context(), key, []byte(value), request.WriteOptions{Context: nothing.Context}))(t)
	}
}

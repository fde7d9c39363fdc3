//go:build linux && long

package clients

import (
	"bufio"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
	"github.com/hengedb/henge/replication/request"
)

// Each of these programs runs a loop of the manual with the nodes that its arguments name, and keeps printing the copy.
const (
	// This one interrupts the loop to print, so it also resumes from its cursor several times a second.
	goFeedProgram = `package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
)

func main() {
	c, err := client.New(client.Options{URLs: os.Args[1:]})
	if err != nil {
		log.Fatal(err)
	}
	orders, cache, cursor := c.Bucket("orders"), map[string]henge.Value{}, henge.SinceStart
	follow := func(ctx context.Context) error {
		%s
		return nil
	}
	for {
		ctx, cancel := context.WithTimeout(context.Background(), 300*time.Millisecond)
		if err := follow(ctx); ctx.Err() == nil && !errors.Is(err, context.DeadlineExceeded) {
			log.Print(err)
		}
		cancel()

		values := map[string]json.RawMessage{}
		for key, value := range cache {
			values[key] = value.Siblings[0].Data
		}
		if err := json.NewEncoder(os.Stdout).Encode(values); err != nil {
			log.Fatal(err)
		}
	}
}`

	pythonFeedProgram = `import json, sys, threading, time
from henge import Bucket, Client
orders = Bucket(Client(sys.argv[1:]), "orders")
%s
copy = {}
threading.Thread(target=follow, args=[copy], daemon=True).start()
while True:
    print(json.dumps(copy.copy()), flush=True)
    time.sleep(0.3)`

	jsFeedProgram = `import { Bucket, Client } from 'henge-client'
const orders = new Bucket(new Client(process.argv.slice(2)), 'orders')
%s
const copy = new Map()
setInterval(() => console.log(JSON.stringify(Object.fromEntries(copy))), 300)
await follow(copy)`
)

// feedLoop returns the code block of a page that follows the changes of the bucket "orders".
func feedLoop(t *testing.T, page, language string) string {
	t.Helper()
	blocks := examples(t, page, language, "")
	i := slices.IndexFunc(blocks, regexp.MustCompile(`orders\.[cC]hanges\(`).MatchString)
	if i < 0 {
		t.Fatalf("%s has no loop over a feed in %s", page, language)
	}
	return blocks[i]
}

// startFeedProgram returns the copy that the program has printed last.
func startFeedProgram(t *testing.T, cmd *exec.Cmd) *atomic.Pointer[map[string]int] {
	t.Helper()
	cmd.Stderr = t.Output()
	lines := bufio.NewScanner(must.Get(cmd.StdoutPipe())(t))
	must.Do(t, cmd.Start())

	var latest atomic.Pointer[map[string]int]
	latest.Store(&map[string]int{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		for lines.Scan() {
			var printed map[string]int
			if json.Unmarshal(lines.Bytes(), &printed) == nil { // the last line may be incomplete
				latest.Store(&printed)
			}
		}
	}()

	t.Cleanup(func() {
		_ = cmd.Process.Kill() // fails if the end of the test's context has killed it
		<-done
		_ = cmd.Wait() // reports the signal
	})
	return &latest
}

// The manual's loops over a change feed run verbatim while keys are put and deleted, a node is killed and restarted, and
// another is replaced. Each ends with a copy that equals the bucket.
func TestExamples_FeedLoopsEndEqualToBucket(t *testing.T) {
	c := startEmptyCluster(t, cluster.Options{Nodes: 4})
	henge := func(args ...string) { output(t, c.Command(t.Context(), args...)) }
	henge("bucket", "create", "orders", "--policy=lww", "--changes")
	var urls []string
	for _, n := range c.Nodes() {
		urls = append(urls, n.URL)
	}

	dir := t.TempDir()
	source, program := filepath.Join(dir, "main.go"), filepath.Join(dir, "program")
	must.Do(t, os.WriteFile(source, fmt.Appendf(nil, goFeedProgram, feedLoop(t, "docs/changes.md", "go")), 0o600))
	output(t, exec.CommandContext(t.Context(), "go", "build", "-o", program, source))
	copies := map[string]*atomic.Pointer[map[string]int]{
		"go":     startFeedProgram(t, exec.CommandContext(t.Context(), program, urls...)),
		"python": startFeedProgram(t, scriptCommand(t, "python", fmt.Sprintf(pythonFeedProgram, feedLoop(t, "docs/clients.md", "python")), urls...)),
		"js":     startFeedProgram(t, scriptCommand(t, "js", fmt.Sprintf(jsFeedProgram, feedLoop(t, "docs/clients.md", "js")), urls...)),
	}

	// Each round overwrites two thirds of the keys, and deletes another third than the round before.
	writer := must.Get(c.Client(client.Options{}))(t)
	defer func() { must.Do(t, writer.Close()) }()
	want, round := map[string]int{}, 0
	writeRound := func() {
		round++
		for i := range 300 {
			key, o := fmt.Sprint("k", i), request.WriteOptions{Timeout: 10 * time.Second}
			if i%3 == round%3 {
				must.Get(writer.Bucket("orders").Delete(t.Context(), key, o))(t)
				delete(want, key)
				continue
			}
			must.Get(writer.Bucket("orders").Put(t.Context(), key, fmt.Append(nil, round), o))(t)
			want[key] = round
		}
	}

	writeRound()
	must.Do(t, c.Nodes()[0].Kill())
	writeRound()
	must.Do(t, c.Nodes()[0].Start(t.Context()))
	writeRound()

	successor := must.Get(c.Another())(t)
	must.Do(t, successor.Launch(t.Context()))
	cluster.Eventually(t, hangTimeout, "the replacement is staged", func() (bool, string) {
		out, err := c.Command(t.Context(), "layout", "stage", "add", successor.Name).CombinedOutput()
		return err == nil, string(out)
	})
	henge("layout", "stage", "remove", c.Nodes()[1].Name)
	henge("layout", "apply", "--yes")
	cluster.Eventually(t, hangTimeout, "the node has been replaced", func() (bool, string) {
		writeRound()
		status, err := successor.Status(t.Context())
		return err == nil && !status.Changing && len(status.Members) == 4, fmt.Sprint(err)
	})
	must.Do(t, c.Nodes()[1].Kill())
	writeRound()

	for language, latest := range copies {
		cluster.Eventually(t, hangTimeout, "the copy in "+language+" equals the bucket", func() (bool, string) {
			got := *latest.Load()
			return maps.Equal(got, want), fmt.Sprint(got)
		})
	}
}

//go:build linux && long

package clients

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// config holds the options of a client. A script receives it as its only argument.
type config struct {
	URLs          []string `json:"urls"`
	Token         string   `json:"token"`
	CAFile        string   `json:"ca"`
	TimeoutMillis int      `json:"timeout_ms"`
	Language      string   `json:"language"` // set by startDriver

	http              *http.Client // lets the Go client reach nodes in other network namespaces
	isProxied         bool         // the Go client must neither discover the nodes nor leave plain HTTP
	isSeparateProcess bool         // the Go client runs in its own process too, so that it can be paused
}

// command is one call of a client. Op is one of:
//
//	get, put, delete  with values as bytes
//	patch             applies the edits in Value to a document
//	renew             sets the expiry of a key to Options.TTL
//	increment         uses update to add 1 to the field "count" of a JSON object
//	batch             runs Items
//	scan              lists the prefix Key in order
//	query             lists the values whose field in the index Key equals Value
//	watch             follows the feed of the prefix Key from the start, until it has seen Count different keys
//	create            creates the bucket with the settings in Value
//	remove            uses update to delete the key
//	fence             uses update to set the field "count" to Token, but leaves a higher count unchanged
//	lock, try-lock    acquire a lock with Options.TTL, with and without waiting, and keep renewing it
//	check, unlock     test and release the lease with Token
//	pid               returns the driver's process ID
type command struct {
	ID      int          `json:"id"`
	Op      string       `json:"op"`
	Bucket  string       `json:"bucket"`
	Strict  bool         `json:"strict,omitempty"`
	Key     []byte       `json:"key,omitempty"`
	Value   []byte       `json:"value,omitempty"`
	Options writeOptions `json:"options"`
	Items   []command    `json:"items,omitempty"`
	Count   int          `json:"count"`
	Token   int64        `json:"token,omitempty"`
}

type writeOptions struct {
	Context     string            `json:"context,omitempty"`
	IfMatch     string            `json:"if_match,omitempty"`
	IfNoneMatch string            `json:"if_none_match,omitempty"`
	TTL         string            `json:"ttl,omitempty"`
	Meta        map[string]string `json:"meta,omitempty"`

	IdempotencyKey string `json:"idempotency_key,omitempty"`
	RetryAge       string `json:"retry_age,omitempty"`
}

// result is the response to a command. The get of an absent key succeeds without siblings.
type result struct {
	ID                   int
	Error, Code, Outcome string
	Key                  []byte
	Siblings             []sibling
	Context, ETag        string
	Count                int64    // after an increment
	Items                []result // of a batch, scan or watch
	Token                int64    // of a lock
	PID                  int
}

type sibling struct {
	Data    []byte
	Meta    map[string]string
	Expires time.Time
}

// document is the JSON value of counters and CRDT documents.
type document struct {
	Count    int64    `json:"count"`
	Elements []string `json:"elements,omitempty"`
}

func newCommand(op, bucket, key, value string) command {
	return command{Op: op, Bucket: bucket, Key: []byte(key), Value: []byte(value)}
}

func (c command) with(options writeOptions) command {
	c.Options = options
	return c
}

func (r result) wantValues(t testing.TB, want ...string) {
	t.Helper()
	var values []string
	for _, s := range r.Siblings {
		values = append(values, string(s.Data))
	}
	slices.Sort(values)
	if r.Error != "" || !slices.Equal(values, want) {
		t.Errorf("key %q has the values %.80q, want %.80q; error: %q", r.Key, values, want, r.Error)
	}
}

func (r result) wantCount(t testing.TB, want int64) {
	t.Helper()
	var d document
	if len(r.Siblings) != 1 || json.Unmarshal(r.Siblings[0].Data, &d) != nil || d.Count != want {
		t.Errorf("key %q has %d siblings and the count %d, want 1 and %d; error: %q", r.Key, len(r.Siblings), d.Count, want, r.Error)
	}
}

// wantError accepts any code if code is empty.
func (r result) wantError(t testing.TB, code, outcome string) {
	t.Helper()
	if r.Code != cmp.Or(code, r.Code) || r.Outcome != outcome {
		t.Errorf("got code %q and outcome %q, want %q and %q; error: %q", r.Code, r.Outcome, code, outcome, r.Error)
	}
}

// driver runs a command with one client. It is safe for concurrent use.
type driver func(command) result

// ok runs a command that must succeed.
func (d driver) ok(t testing.TB, c command) result {
	t.Helper()
	r := d(c)
	if r.Error != "" {
		t.Fatalf("%s %q in bucket %s: %s", c.Op, c.Key, c.Bucket, r.Error)
	}
	return r
}

func (d driver) get(bucket, key string) result { return d(newCommand("get", bucket, key, "")) }

func startDriver(t testing.TB, language string, c config) driver {
	t.Helper()
	c.TimeoutMillis = cmp.Or(c.TimeoutMillis, 25_000) // generous, but within a linearizable key's memory of outcomes
	if language == "go" && c.isSeparateProcess {
		cmd := exec.CommandContext(t.Context(), must.Get(os.Executable())(t), c.URLs...)
		cmd.Env = append(os.Environ(), goDriverVariable+"=1")
		return startDriverProcess(t, cmd)
	}
	if language == "go" {
		return startGoDriver(t, c)
	}

	c.Language = language
	code := readFile(t, "testdata", "driver"+scriptLanguages[language].extension)
	cmd := scriptCommand(t, language, code, string(must.Get(json.Marshal(c))(t)))
	cmd.Env = append(os.Environ(), "NODE_EXTRA_CA_CERTS="+c.CAFile)
	return startDriverProcess(t, cmd)
}

func startDriverProcess(t testing.TB, cmd *exec.Cmd) driver {
	t.Helper()
	cmd.Stderr = t.Output()
	d := &scriptDriver{t: t, stdin: must.Get(cmd.StdinPipe())(t), exited: make(chan struct{})}
	stdout := must.Get(cmd.StdoutPipe())(t)
	must.Do(t, cmd.Start())

	go d.readResults(stdout)
	t.Cleanup(func() {
		<-d.exited
		_ = cmd.Wait() // the end of the test has killed it
	})
	return d.run
}

// scriptDriver exchanges commands and results with a driver in another process.
type scriptDriver struct {
	t       testing.TB
	exited  chan struct{}
	readErr error // set before exited is closed

	stdinMu sync.Mutex
	stdin   io.Writer

	mu      sync.Mutex
	results []chan result // by command ID
}

func (d *scriptDriver) run(c command) result {
	done := make(chan result, 1)
	d.mu.Lock()
	c.ID = len(d.results)
	d.results = append(d.results, done)
	d.mu.Unlock()

	d.stdinMu.Lock()
	err := json.NewEncoder(d.stdin).Encode(c)
	d.stdinMu.Unlock()

	if err == nil {
		select {
		case r := <-done:
			return r
		case <-d.exited:
			err = d.readErr
		case <-time.After(hangTimeout):
			err = fmt.Errorf("no result after %v", hangTimeout)
		}
	}
	d.t.Errorf("driver failed during %s %q: %v", c.Op, c.Key, err)
	return result{Error: err.Error()}
}

func (d *scriptDriver) readResults(stdout io.Reader) {
	defer close(d.exited)
	decoder := json.NewDecoder(stdout)
	for {
		var r result
		d.readErr = decoder.Decode(&r)
		if d.readErr != nil {
			return
		}

		d.mu.Lock()
		d.results[r.ID] <- r
		d.mu.Unlock()
	}
}

package integration

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
)

// browserTimeout bounds each wait for the browser. It is generous, because CI machines are busy.
const browserTimeout = 2 * time.Minute

// browser drives one tab of a headless Chromium through the DevTools protocol, as NUL-terminated JSON on a pair of pipes.
type browser struct {
	t        *testing.T
	to, from *os.File
	messages *bufio.Reader
	lastID   int
	session  string

	allowsViolations bool // a page may do what the browser's security policies forbid
}

// startChromium starts the browser named by HENGE_CHROMIUM, or else chromium. Until the test ends, an uncaught exception
// or a violation of the Content-Security-Policy fails it. The browser resolves only the given names, all to loopback.
func startChromium(t *testing.T, names ...string) *browser {
	t.Helper()
	var rules strings.Builder
	for _, name := range names {
		rules.WriteString("MAP " + name + " 127.0.0.1, ")
	}

	// The profile is not in t.TempDir, whose removal fails the test if a child of the browser is still writing to it.
	profile := must.Get(os.MkdirTemp("", "henge-chromium"))(t) //nolint:usetesting // see above
	cmd := exec.CommandContext(t.Context(), cmp.Or(os.Getenv("HENGE_CHROMIUM"), "chromium"), "--headless", "--remote-debugging-pipe", "--user-data-dir="+profile,
		"--disable-gpu", "--disable-quic", "--disable-dev-shm-usage", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync",
		"--no-proxy-server", "--host-resolver-rules="+rules.String()+"MAP * ~NOTFOUND, EXCLUDE 127.0.0.1", "--hide-scrollbars")
	if os.Geteuid() == 0 {
		cmd.Args = append(cmd.Args, "--no-sandbox") // Chromium refuses to start as root with its sandbox
	}
	commands, to, err := os.Pipe()
	must.Do(t, err)
	from, responses, err := os.Pipe()
	must.Do(t, err)
	var log bytes.Buffer
	cmd.ExtraFiles, cmd.Stderr = []*os.File{commands, responses}, &log
	cmd.Cancel, cmd.WaitDelay = to.Close, 10*time.Second // Chromium exits when its pipe closes
	must.Do(t, cmd.Start())
	t.Cleanup(func() {
		_, _, _ = cmd.Wait(), from.Close(), os.RemoveAll(profile) // Wait returns the context's error
		if t.Failed() {
			t.Logf("Chromium's log:\n%s", log.Bytes()[max(0, log.Len()-2000):])
		}
	})
	must.Do(t, commands.Close())
	must.Do(t, responses.Close())
	b := &browser{t: t, to: to, from: from, messages: bufio.NewReader(from)}
	var tab struct{ TargetID, SessionID string }
	b.call("Target.createTarget", object{"url": "about:blank"}, &tab)
	b.call("Target.attachToTarget", object{"targetId": tab.TargetID, "flatten": true}, &tab)
	b.session = tab.SessionID
	b.call("Runtime.enable", nil, nil)
	b.call("Log.enable", nil, nil)
	return b
}

type object = map[string]any

// call sends a command, and decodes its result unless result is nil.
func (b *browser) call(method string, params object, result any) {
	b.t.Helper()
	b.lastID++
	command := must.Get(json.Marshal(struct {
		ID      int    `json:"id"`
		Method  string `json:"method"`
		Params  object `json:"params,omitempty"`
		Session string `json:"sessionId,omitempty"`
	}{b.lastID, method, params, b.session}))(b.t)
	must.Get(b.to.Write(append(command, 0)))(b.t)
	must.Do(b.t, b.from.SetReadDeadline(time.Now().Add(browserTimeout)))
	for {
		raw, err := b.messages.ReadBytes(0)
		if err != nil {
			b.t.Fatalf("%s: no response from Chromium: %v", method, err)
		}
		var m struct {
			ID                    int
			Method                string
			Params, Result, Error json.RawMessage
		}
		must.Do(b.t, json.Unmarshal(raw[:len(raw)-1], &m))
		isViolation := m.Method == "Log.entryAdded" && bytes.Contains(m.Params, []byte(`"source":"security"`))
		switch {
		case m.Method == "Runtime.exceptionThrown", isViolation && !b.allowsViolations:
			b.t.Errorf("error in the page: %s", m.Params)
		case m.ID != b.lastID:
		case m.Error != nil:
			b.t.Fatalf("%s: %s", method, m.Error)
		default:
			if result != nil {
				must.Do(b.t, json.Unmarshal(m.Result, result))
			}
			return
		}
	}
}

// eval runs a script in the page, awaits its result and returns it.
func (b *browser) eval(script string) any {
	b.t.Helper()
	var r struct {
		Result           struct{ Value any }
		ExceptionDetails json.RawMessage
	}
	b.call("Runtime.evaluate", object{"expression": script, "awaitPromise": true, "returnByValue": true}, &r)
	if r.ExceptionDetails != nil {
		b.t.Fatalf("%.200s: %s", script, r.ExceptionDetails)
	}
	return r.Result.Value
}

// await polls until an expression is true.
func (b *browser) await(expression string) {
	b.t.Helper()
	for deadline := time.Now().Add(browserTimeout); b.eval("!!("+expression+")") != true; time.Sleep(100 * time.Millisecond) {
		if time.Now().After(deadline) {
			b.t.Fatalf("%s is still false; the page shows:\n%s", expression, b.eval("document.body.innerText"))
		}
	}
}

// screenshot saves the whole page as a PNG file.
func (b *browser) screenshot(path string) {
	b.t.Helper()
	var shot struct{ Data []byte }
	clip := b.eval("({x: 0, y: 0, scale: 1, width: innerWidth, height: document.documentElement.scrollHeight})")
	b.call("Page.captureScreenshot", object{"captureBeyondViewport": true, "clip": clip}, &shot)
	must.Do(b.t, os.WriteFile(path, shot.Data, 0o600))
}

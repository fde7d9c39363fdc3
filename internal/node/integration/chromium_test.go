package integration

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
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
	return startChromiumTrusting(t, "", names...)
}

// startChromiumTrusting is startChromium for a user who has imported the CA certificate in a file, unless its name is empty.
func startChromiumTrusting(t *testing.T, caFile string, names ...string) *browser {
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
	if caFile != "" {
		cmd.Env = append(os.Environ(), "HOME="+profile)
		importCertificate(t, profile, caFile)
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
	b.call("Page.enable", nil, nil)
	b.call("Page.addScriptToEvaluateOnNewDocument", object{"source": pageHelpers}, nil)
	return b
}

// pageHelpers are the functions that the tests' expressions can use in every page.
const pageHelpers = `
	globalThis.textOf = selector => document.querySelector(selector)?.textContent ?? ''
	globalThis.textsOf = selector => [...document.querySelectorAll(selector)].map(e => e.textContent)
	globalThis.linkTo = (selector, text) => [...document.querySelectorAll(selector + ' a')].find(a => a.textContent === text)`

// importCertificate adds a CA to the certificate database that Chromium on Linux finds in a home directory.
func importCertificate(t *testing.T, home, caFile string) {
	t.Helper()
	database := filepath.Join(home, ".pki", "nssdb")
	must.Do(t, os.MkdirAll(database, 0o700))
	for _, args := range [][]string{{"-N", "--empty-password"}, {"-A", "-n", "henge", "-t", "C,,", "-i", caFile}} {
		if out, err := exec.CommandContext(t.Context(), "certutil", append(args, "-d", "sql:"+database)...).CombinedOutput(); err != nil {
			t.Fatalf("certutil %s: %v: %s", args[0], err, out)
		}
	}
}

type object = map[string]any

// call sends a command, and decodes its result unless result is nil.
func (b *browser) call(method string, params object, result any) {
	b.t.Helper()
	if rejection := b.tryCall(method, params, result); rejection != nil {
		b.t.Fatalf("%s: %s", method, rejection)
	}
}

// tryCall is call, except that it returns the browser's error.
func (b *browser) tryCall(method string, params object, result any) json.RawMessage {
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
			return m.Error
		default:
			if result != nil {
				must.Do(b.t, json.Unmarshal(m.Result, result))
			}
			return nil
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

// await polls until an expression is true. It may fail meanwhile, because the page may be loading.
func (b *browser) await(expression string) {
	b.t.Helper()
	for deadline := time.Now().Add(browserTimeout); ; time.Sleep(100 * time.Millisecond) {
		var r struct {
			Result           struct{ Value any }
			ExceptionDetails json.RawMessage
		}
		rejection := b.tryCall("Runtime.evaluate", object{"expression": "!!(" + expression + ")", "returnByValue": true}, &r)
		if r.Result.Value == true {
			return
		}
		if time.Now().After(deadline) {
			b.t.Fatalf("%s is still false %s%s; the page shows:\n%s", expression, rejection, r.ExceptionDetails, b.eval("document.body.innerText"))
		}
	}
}

// awaitText waits until the first element that matches the selector contains a text.
func (b *browser) awaitText(selector, text string) {
	b.t.Helper()
	b.await(fmt.Sprintf("textOf(%q).includes(%q)", selector, text))
}

// want checks that an expression is true now.
func (b *browser) want(expression string) {
	b.t.Helper()
	if b.eval("!!("+expression+")") != true {
		b.t.Errorf("%s is false; the page shows:\n%s", expression, b.eval("document.body.innerText"))
	}
}

// load runs a script that loads a page, and waits until that has replaced the current one.
func (b *browser) load(script string) {
	b.t.Helper()
	b.eval("globalThis.isOldPage = true; setTimeout(() => { " + script + " })")
	b.await("!globalThis.isOldPage && document.readyState === 'complete'")
}

// open loads the page at a URL.
func (b *browser) open(address string) {
	b.t.Helper()
	b.load(fmt.Sprintf("location.href = %q", address))
}

// enter types a value into an input, or selects it in a menu.
func (b *browser) enter(selector, value string) {
	b.t.Helper()
	b.eval(fmt.Sprintf(`Object.assign(document.querySelector(%q), {value: %q}).dispatchEvent(new Event('input', {bubbles: true}))`, selector, value))
}

// press focuses and clicks an element, once it exists and is enabled.
func (b *browser) press(element string) {
	b.t.Helper()
	b.await("(e => e && e.ariaDisabled !== 'true' && (e.focus(), e.click(), true))(" + element + ")")
}

// screenshot saves the whole page as a PNG file.
func (b *browser) screenshot(path string) {
	b.t.Helper()
	var shot struct{ Data []byte }
	clip := b.eval("({x: 0, y: 0, scale: 1, width: innerWidth, height: document.documentElement.scrollHeight})")
	b.call("Page.captureScreenshot", object{"captureBeyondViewport": true, "clip": clip}, &shot)
	must.Do(b.t, os.WriteFile(path, shot.Data, 0o600))
}

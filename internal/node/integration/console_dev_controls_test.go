//go:build unix

package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// A second click at the same position starts the node that the first has killed, and the banner's first command does too.
func TestConsole_KillButtonsStayInPlace(t *testing.T) {
	skipUnlessBrowser(t)
	_, _, console := startDev(t, must.Get(cluster.Build(t.Context(), t.TempDir()))(t), 3)
	b := startChromium(t)
	b.resize(1280, 800)
	b.open("http://" + console)
	b.await(`document.querySelector('#banner.good')`)

	m := b.pointAt(button("Kill n3"))
	m.click()
	b.await(`document.querySelector('#banner.warn') && !busyNodes.size`)
	b.want(m.isOver(button("Start n3")) + "&&" + isInView + "(verdict)")
	m.click()
	b.await(`document.querySelector('#banner.good') && !busyNodes.size`)
	b.want(m.isOver(button("Kill n3")))

	// A finger leaves no pointer behind that the page could follow.
	b.resize(390, 800)
	const positions = `[...document.querySelectorAll('#write, [aria-label$=" n3"]:not([aria-label^=Copy])')].map(e => JSON.stringify(e.getBoundingClientRect())).join()`
	before := b.eval(positions)
	b.press("write")
	b.press(button("Kill n3"))
	b.press(button("Kill n2"))
	b.awaitText("#banner", "force a layout")
	b.await(`/[1-9]\d* failed/.test(textOf('#write-summary'))`)
	if after := b.eval(positions); after != before {
		t.Errorf("on a phone, the buttons have moved from %s to %s", before, after)
	}

	b.want(`textOf('#write-summary').includes('Latest failure: ')`)
	b.want(`/dev start n2.* & .*dev start n3/.test(textOf('#banner code')) && textOf('#todo p').startsWith('Start n2 and n3')`)
	b.want(`textsOf('#todo p').filter(text => text.startsWith('Start')).length === 1`)
	audit(b, "dev-outage", "light", "dark")
}

// The token of henge dev can use every panel. With another token, the failure test says which one it needs.
func TestConsole_DevToken(t *testing.T) {
	skipUnlessBrowser(t)
	binary := must.Get(cluster.Build(t.Context(), t.TempDir()))(t)
	dir, node, console := startDev(t, binary, 1, "--secure")
	tokenFile := filepath.Join(dir, "dev.token")
	admin := func(line string) string {
		t.Helper()
		args := append(strings.Fields(line), "--url", "https://"+node, "--secret-file", filepath.Join(dir, "henge.secret"))
		return strings.TrimSpace(string(must.Get(exec.CommandContext(t.Context(), binary, args...).Output())(t)))
	}
	admin("bucket set default --changes")

	b := startChromium(t)
	signIn := func(token string) {
		t.Helper()
		b.await(`!login.hidden`)
		b.enter("#token", token)
		b.load("login.requestSubmit()")
		b.awaitText("#follow", "default")
		b.eval(`Object.assign(follow, {value: 'default'}).dispatchEvent(new Event('change'))`)
		b.press("sample")
		b.await(`/^(Sampled at|Cannot)/.test(textOf('#top-note'))`)
	}
	b.open("http://" + console)

	// The console's port gives another token no more than its own rights.
	signIn(admin("token create viewer --can metrics"))
	b.want(`textOf('#top-note').includes('lacks the right admin')`)
	b.awaitText("#feed-error", "lacks the right watch")

	wantTokenNamed := func(action string) {
		t.Helper()
		b.want(fmt.Sprintf(`textOf('#test-error').startsWith(%q) && textOf('#test-error code') === %q`, "Cannot "+action+": that needs the token", "cat "+tokenFile))
	}
	b.press("write")
	b.await(`!login.hidden && testWrites.every(write => write.ok !== null)`)
	b.want(`write.ariaPressed === 'false' && !writeTimer && !testWrites.length`)
	wantTokenNamed("send writes")
	audit(b, "dev-token", "light")
	b.press(button("Kill n1"))
	b.await("!busyNodes.size")
	wantTokenNamed("kill n1")

	signIn(string(must.Get(os.ReadFile(tokenFile))(t)))
	b.want(`textOf('#top-note').startsWith('Sampled at')`)
	b.press("write")
	b.awaitText("#feed", "heartbeat-")
}

// A click while henge dev is stopped names the cause, until it is back.
func TestConsole_DevRestarts(t *testing.T) {
	skipUnlessBrowser(t)
	binary := must.Get(cluster.Build(t.Context(), t.TempDir()))(t)
	port := must.Get(cluster.FreePorts(t.Context(), 1))(t)
	flags := []string{"--nodes", "1", "--dir", t.TempDir(), "--base-port", fmt.Sprint(port)}
	stop := runDev(t, binary, flags...)
	b := startChromium(t)
	b.open(fmt.Sprint("http://127.0.0.1:", port+3))
	b.awaitText("#nodes", "n1")

	stop()
	b.awaitText("#verdict", "henge dev is not responding.")
	b.press(`document.querySelector('[aria-label="Kill n1"], [aria-label="Start n1"]')`)
	b.await("!busyNodes.size")
	b.want(`/Cannot \w+ n1: henge dev is not responding/.test(document.body.innerText)`)

	runDev(t, binary, flags...)
	b.await("stale.hidden")
	b.want(`!/Cannot \w+ n1/.test(document.body.innerText)`)
}

//go:build unix

package integration

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// A node's own console works over TLS with the cluster's CA, and shows each token only what that may read.
func TestConsole_Secured(t *testing.T) {
	skipUnlessBrowser(t)
	if runtime.GOOS != "linux" {
		t.Skip("only Chromium on Linux takes its certificates from a directory")
	}
	binary := must.Get(cluster.Build(t.Context(), t.TempDir()))(t)
	dir, node, _ := startDev(t, binary, 1, "--secure")
	url, secretFile := "https://"+node, filepath.Join(dir, "henge.secret")

	// run returns the output of a command, whose words have no spaces.
	run := func(line string) string {
		t.Helper()
		var stderr strings.Builder
		cmd := exec.CommandContext(t.Context(), binary, strings.Fields(line)...)
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("henge %s: %v: %s", line, err, &stderr)
		}
		return strings.TrimSpace(string(out))
	}
	admin := func(line string) string { return run(line + " --url " + url + " --secret-file " + secretFile) }
	admin("bucket create baskets --policy merge")
	admin("bucket create shop")
	admin(`merge alice -b baskets --set diagnosis="private"`)
	admin("put price 42 -b shop")

	var page struct{ ErrorText string }
	startChromium(t).call("Page.navigate", object{"url": url}, &page)
	if page.ErrorText != "net::ERR_CERT_AUTHORITY_INVALID" {
		t.Errorf("a browser without the CA reports %q", page.ErrorText)
	}

	b := startChromiumTrusting(t, filepath.Join(dir, "ca.pem"))
	b.call("Page.navigate", object{"url": url + "/#token=unused"}, nil)
	b.await(`!login.hidden && textOf('#banner code') && !location.hash`)
	signIn := func(token string) {
		t.Helper()
		b.await(`!login.hidden`)
		b.enter("#token", token)
		b.load("login.requestSubmit()")
	}
	const hasNoContent = `!/private|diagnosis/.test(document.querySelector('main').textContent)`

	// A text that cannot be a token is rejected by the form, and a wrong one by the node.
	b.enter("#token", "пароль")
	b.eval("login.requestSubmit()")
	b.awaitText("#login-error", "That is not a token.")
	signIn("wrong")
	b.awaitText("#login-error", "The node rejected the token. It may be mistyped")
	b.await(`document.activeElement.id === 'token'`)

	// The suggested command works. Its token sees the status, but neither a document's fields nor their names.
	b.awaitText("#banner code", "henge token create")
	suggested := strings.TrimPrefix(fmt.Sprint(b.eval(`textOf('#banner code')`)), "henge ")
	signIn("“" + run(strings.Replace(suggested, "FILE", secretFile, 1)) + "\u200b”")
	b.awaitText("#keys", "You may not read the keys of any bucket.")
	b.eval(`location.hash = 'bucket=baskets&key=alice'`)
	b.awaitText("#key-error", "forbidden")
	b.want(hasNoContent)
	b.load(`document.getElementById('sign-out').click()`)

	// A token for one bucket opens on that.
	shop := admin("token create shop --grant shop=read,list")
	signIn(shop)
	b.awaitKeys("price")
	b.want(fmt.Sprintf(`bucket.value === 'shop' && !location.href.includes(%q)`, shop))
	b.load(`document.getElementById('sign-out').click()`)

	// What a revoked token has read disappears, and does not return under the next token.
	signIn(admin("token create doctor --grant baskets=read,list"))
	b.press(`linkTo('#keys', 'alice')`)
	b.awaitText("#document", `diagnosisstring"private"`)
	admin("token revoke doctor")
	b.awaitText("#login-error", "The node rejected the token.")
	b.want(hasNoContent)
	signIn(shop)
	b.awaitText("#key-error", "forbidden")
	b.want(hasNoContent)
}

// The failure test of henge dev survives repeated kills, double clicks, a frozen node and the death of all nodes.
func TestConsole_FailureTest(t *testing.T) {
	skipUnlessBrowser(t)
	_, _, console := startDev(t, must.Get(cluster.Build(t.Context(), t.TempDir()))(t), 3)
	b := startChromium(t)
	b.call("Page.navigate", object{"url": "http://" + console}, nil)
	b.await(`document.querySelector('#banner.good')`)
	const isN3Down = `textOf('#nodes .down').startsWith('n3')`
	const areAllUp = `textsOf('#nodes .state.good').length === 3`

	b.press("write")
	b.await(`testWrites.filter(write => write.ok).length > 10`)

	// The second click of a double click can arrive before or after the first has taken effect.
	b.eval(`(e => { e.click(); e.click() })(` + button("Kill n3") + `)`)
	b.await(button("Start n3") + "&& !busyNodes.size")
	b.eval(button("Start n3") + `.dispatchEvent(new MouseEvent('click', {detail: 2}))`)
	b.want(`!busyNodes.size && textOf('#test-error') === ''`)
	b.await(isN3Down)
	audit(b, "dev", "light")
	b.press(button("Start n3"))
	b.await(areAllUp)
	b.want(`document.activeElement === ` + button("Kill n3"))

	// The summary is reset once the last write is a minute old.
	b.press("write")
	b.await(`testWrites.every(write => write.ok !== null) && textOf('#write-summary').includes('in the last minute')`)
	b.eval(`testWrites.forEach(write => { write.at -= writeWindow })`)
	b.awaitText("#write-summary", "Start the writes")

	b.press(button("Kill n3"))
	b.await(isN3Down)
	b.press(button("Start n3"))
	b.await(areAllUp)

	freezeServingNode(b)

	// The nodes can be started from a page that has never seen one. This is the third crash of n3.
	for _, name := range []string{"n1", "n2", "n3"} {
		b.press(button("Kill " + name))
		b.await(button("Start " + name))
	}
	b.load("location.reload()")
	b.awaitText("#banner code", "dev start n3")
	for _, name := range []string{"n3", "n1", "n2"} {
		b.press(button("Start " + name))
	}
	b.await(areAllUp + `&& document.querySelector('#banner.good') && stale.hidden`)
}

// button returns an expression for the button with a label.
func button(label string) string {
	return fmt.Sprintf(`document.querySelector('[aria-label="%s"]')`, label)
}

// freezeServingNode suspends the node that responds to the console, until the console has moved to another.
func freezeServingNode(b *browser) {
	b.t.Helper()
	const findProcess = `fetch('?list=', {method: 'POST', headers: {'Henge-Dev': '1'}}).then(r => r.json())
		.then(({nodes}) => nodes.find(n => n.name === (globalThis.frozen = status.name)).pid)`
	pid, ok := b.eval(findProcess).(float64)
	if !ok || pid <= 1 {
		b.t.Fatalf("got the process ID %v", pid)
	}

	b.eval(`globalThis.headlines = []; new MutationObserver(() => headlines.push(verdict.textContent)).observe(verdict, {childList: true})`)
	must.Do(b.t, syscall.Kill(int(pid), syscall.SIGSTOP))
	defer func() { must.Do(b.t, syscall.Kill(int(pid), syscall.SIGCONT)) }()
	b.await(`status.name !== frozen && stale.hidden`)
	b.want(`!headlines.some(text => text.includes('henge dev'))`)
}

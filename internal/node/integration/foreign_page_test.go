//go:build unix

package integration

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/client"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/subprocess"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// The browser resolves these names to loopback.
const (
	foreignHost = "foreign.example"
	trustedHost = "shop.example"
	// machineHost stands for the addresses of the machine to which a browser sends no Sec-Fetch-Site.
	machineHost = "workstation"
)

// readEverything is a function of a page that tries each way to learn something from the values of storeValues, and
// returns the names of those that worked. Its own origin leads to the node, as after DNS rebinding.
const readEverything = `async node => {
	const keys = '/v1/buckets/default/keys', url = key => node + keys + '/' + key
	const embed = (tag, properties) => new Promise(resolve => {
		const e = Object.assign(document.createElement(tag), properties, { onload: () => resolve(e), onerror: () => resolve(null) })
		document.body.append(e)
	})
	const hasValue = url => fetch(url).then(r => r.text()).then(text => /leaked|"script"/.test(text), () => false)
	const worked = {
		rebinding: await hasValue(keys + '/script'),
		listing: await hasValue(keys),
		script: await embed('script', { src: url('script') }) && globalThis.leaked,
		image: (await embed('img', { src: url('image') }))?.naturalWidth === 17,
		frame: (await embed('iframe', { src: url('page') })).contentWindow.length === 2,
		existence: !await embed('object', { data: url('page') }) !== !await embed('object', { data: url('absent') }),
	}
	return Object.keys(worked).filter(name => worked[name]).join(' ')
}`

// storeValues stores the values that readEverything looks for.
func storeValues(t *testing.T, b kv.Bucket) {
	t.Helper()
	for _, v := range []struct{ key, contentType, data string }{
		{"script", "text/javascript", "globalThis.leaked = true"},
		{"image", "image/svg+xml", `<svg xmlns="http://www.w3.org/2000/svg" width="17" height="1"/>`},
		{"page", "text/html", "<iframe></iframe><iframe></iframe>"},
	} {
		must.Get(b.Put(t.Context(), v.key, []byte(v.data), henge.WriteOptions{ContentType: v.contentType, Timeout: browserTimeout / 2}))(t)
	}
}

// wantReads checks what a page of the given host learns from the server at a loopback address, under both of its names.
func (b *browser) wantReads(host, address, want string) {
	b.t.Helper()
	rebound := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: address}) // keeps the Host header
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/v1/") {
			rebound.ServeHTTP(w, r)
			return
		}
		_, _ = io.WriteString(w, "<!doctype html><body>") // without the page, await fails
	}))
	defer site.Close()

	_, port, err := net.SplitHostPort(address)
	must.Do(b.t, err)
	for _, name := range []string{"127.0.0.1", machineHost} {
		page := strings.Replace(site.URL, "127.0.0.1", host, 1) + "/" + name
		b.call("Page.navigate", object{"url": page}, nil)
		b.await(fmt.Sprintf("location.href === %q && document.body", page))

		node := "http://" + net.JoinHostPort(name, port)
		if got := b.eval(fmt.Sprintf("(%s)(%q)", readEverything, node)); got != want {
			b.t.Errorf("a page of %s reads from %s by %q, want %q", host, node, got, want)
		}
	}
}

// startForeignBrowser starts a browser whose pages may violate its security policies, or skips the test.
func startForeignBrowser(t *testing.T) *browser {
	t.Helper()
	must.SkipUnlessLong(t)
	if _, err := exec.LookPath(cmp.Or(os.Getenv("HENGE_CHROMIUM"), "chromium")); err != nil {
		t.Skip(err)
	}
	b := startChromium(t, foreignHost, trustedHost, machineHost)
	b.allowsViolations = true
	return b
}

// A foreign page learns nothing from a node's own port or from its mounted handler. A page of a web host does, which
// shows that each attempt works.
func TestForeignPage_Node(t *testing.T) {
	b := startForeignBrowser(t)
	n := must.Get(henge.OpenInMemory(t.Context(), henge.Options{HTTP: "127.0.0.1:0", WebHosts: []string{trustedHost}}))(t)
	t.Cleanup(func() { must.Do(t, n.Close()) })
	must.Do(t, n.Ready(t.Context()))
	storeValues(t, n.Bucket("default"))
	mounted := httptest.NewServer(n.Handler())
	t.Cleanup(mounted.Close)

	for _, address := range []string{n.Addrs().HTTP, mounted.Listener.Addr().String()} {
		b.wantReads(foreignHost, address, "")
		b.wantReads(trustedHost, address, "rebinding listing script image frame existence")
	}
}

// A read by a foreign name is rejected in each transport of a node's port.
func TestForeignName_AllTransports(t *testing.T) {
	n := must.Get(henge.OpenInMemory(t.Context(), henge.Options{HTTP: "127.0.0.1:0"}))(t)
	t.Cleanup(func() { must.Do(t, n.Close()) })

	const get = "GET /v1/buckets/default/keys/k HTTP/1.1\r\nHost: " + foreignHost + "\r\n"
	frame := encodeCall(t, nil, 1, false, &wire.Call{Op: wire.OpGet, Bucket: "default", Key: "k", Host: foreignHost})
	for transport, input := range map[string]string{
		"fast path": get + "\r\n",
		"net/http":  get + "Connection: close\r\n\r\n",
		"frames":    wire.Upgrade + string(frame),
	} {
		conn := must.Get(net.Dial("tcp", n.Addrs().HTTP))(t)
		must.Do(t, conn.SetDeadline(time.Now().Add(time.Minute)))
		must.Get(io.WriteString(conn, input))(t)

		// The first closing brace after the code ends the problem document.
		var response string
		for reader := bufio.NewReader(conn); !strings.Contains(response, `"code"`); {
			response += must.Get(reader.ReadString('}'))(t)
		}
		must.Do(t, conn.Close())
		if !strings.Contains(response, `"cross_origin"`) {
			t.Errorf("%s: got %q, want cross_origin", transport, response)
		}
	}
}

// A foreign page learns nothing through the console of henge dev, and the console of a secure cluster opens from its link.
func TestForeignPage_DevConsole(t *testing.T) {
	b := startForeignBrowser(t)
	binary := must.Get(cluster.Build(t.Context(), t.TempDir()))(t)

	_, node, console := startDev(t, binary, 1)
	c := must.Get(client.New(client.Options{URLs: []string{node}}))(t)
	t.Cleanup(func() { must.Do(t, c.Close()) })
	storeValues(t, c.Bucket("default"))
	b.wantReads(foreignHost, console, "")

	b.allowsViolations = false
	b.call("Page.navigate", object{"url": "http://" + console}, nil)
	b.await(`document.querySelector('#nodes')?.textContent.includes('n1')`)

	// Without the token, the console names its file.
	dir, _, console := startDev(t, binary, 1, "--secure")
	file := filepath.Join(dir, "dev.token")
	b.call("Page.navigate", object{"url": "http://" + console}, nil)
	b.await(fmt.Sprintf(`document.querySelector('#banner')?.textContent.includes(%q) && !document.querySelector('#login').hidden`, "cat "+file))

	// The link works in the tab that is open, and in a new page.
	link := "http://" + console + "/#token=" + strings.TrimSpace(string(must.Get(os.ReadFile(file))(t)))
	for range 2 {
		b.call("Page.navigate", object{"url": link}, nil)
		b.await(`document.querySelector('#nodes')?.textContent.includes('n1') && !location.hash`)
		b.eval(`document.querySelector('#write').click()`)
		b.await(`testWrites.some(write => write.ok)`)

		b.eval(`sessionStorage.clear()`)
		b.call("Page.navigate", object{"url": "about:blank"}, nil)
		b.await(`location.href === 'about:blank'`)
	}
}

// startDev runs henge dev until the test ends. It returns its directory, and the addresses of the first node and of the console.
func startDev(t *testing.T, binary string, nodes int, flags ...string) (dir, node, console string) {
	t.Helper()
	dir = t.TempDir()
	port := must.Get(cluster.FreePorts(t.Context(), nodes))(t)
	runDev(t, binary, append([]string{"--nodes", fmt.Sprint(nodes), "--dir", dir, "--base-port", fmt.Sprint(port)}, flags...)...)
	return dir, fmt.Sprint("127.0.0.1:", port), fmt.Sprint("127.0.0.1:", port+3)
}

// runDev starts henge dev and waits until it is ready. It runs until stop is called or the test ends.
func runDev(t *testing.T, binary string, flags ...string) (stop func()) {
	t.Helper()
	log := filepath.Join(t.TempDir(), "log")
	child := must.Get(subprocess.Start(subprocess.Options{Path: binary, Args: append([]string{"dev"}, flags...), Log: log}))(t)
	stop = sync.OnceFunc(func() {
		must.Do(t, child.Signal(os.Interrupt))
		must.Do(t, child.Stop(browserTimeout))
	})
	t.Cleanup(stop)

	cluster.Eventually(t, browserTimeout, "henge dev is ready", func() (bool, string) {
		text := subprocess.LastLines(log, 100)
		return strings.Contains(text, "web console"), text
	})
	return stop
}

package integration

import (
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/rpc/memnet"
)

const (
	// markup is used as a name, a key and a value. If the console parsed it, the page would have an element #parsed.
	markup = `<i id="parsed">x</i>`
	// A round trip through JavaScript values would change each of these members, or their order.
	storedJSON = `{"id":1234567890123456789,"2":[1.10,1e400,{ }],"1":"a, \"b\": [\u00e9","1":null}`
	shownJSON  = "{\n  \"id\": 1234567890123456789,\n  \"2\": [\n    1.10,\n    1e400,\n    {}\n  ],\n  \"1\": \"a, \\\"b\\\": [\\u00e9\",\n  \"1\": null\n}"
)

// skipUnlessBrowser skips a test of the console unless HENGE_AXE names the script of axe-core. If HENGE_SCREENSHOTS names a
// directory, these tests save each audited page there.
func skipUnlessBrowser(t *testing.T) {
	t.Helper()
	must.SkipUnlessLong(t)
	if os.Getenv("HENGE_AXE") == "" {
		t.Skip("the web console is not tested in a browser: install Chromium and set HENGE_AXE to axe-core's axe.min.js, as .ci/run does")
	}
}

// openConsole opens the console of the first node, and returns the server through which the browser reaches it.
func openConsole(t *testing.T, c *testCluster) (*browser, *httptest.Server) {
	t.Helper()
	server := httptest.NewServer(c.nodes[0].Handler())
	t.Cleanup(server.Close)
	b := startChromium(t)
	b.resize(1280, 900)
	b.call("Page.navigate", object{"url": server.URL}, nil)
	b.awaitText("#nodes", "n1")
	return b, server
}

// The console works in a real browser, against a healthy cluster, with a node down, and without its own node.
func TestConsole_Chromium(t *testing.T) {
	skipUnlessBrowser(t)
	c := openConsoleCluster(t, func(o *henge.Options) {
		if o.Version = "v1.2.3"; o.Name == hostOf(1) {
			o.Name += markup
		}
	})
	storeCarts(t, c.nodes[0])
	b, server := openConsole(t, c)
	b.await(`document.querySelector('#banner.good')`)

	b.awaitText("#events", "Bucket created: carts.") // before the page was opened
	b.awaitText("#events", markup+" started.")
	b.awaitText("#nodes", "v1.2.3")
	b.await(`/\d+ (second|minute)s?\d+(\.\d)? [MG]iB/.test(textOf('#nodes'))`) // uptime and memory
	b.awaitText("#buckets", "coordinator nearest · owner "+markup)
	b.await(`/^27 [\d.]+ (B|KiB) \d+% of 64 KiB$/.test([...document.querySelectorAll('#buckets td')].slice(0, 3).map(e => e.textContent).join(' '))`) // keys, size and quota
	b.awaitText("#buckets", "strict quorum · partition keys")
	browseKeys(b)
	queryIndexes(b)
	keepFocus(b, c.nodes[0])
	b.await(`/peak [\d.]*[1-9]/.test(textOf('figure')) && document.querySelector('figure path').getAttribute('d')`)
	audit(b, "healthy", "light", "dark")

	c.net.Kill(hostOf(2))
	for i := range 5 {
		if _, err := c.nodes[0].Bucket("carts").Put(t.Context(), fmt.Sprint("late", i), nil, henge.WriteOptions{W: henge.All, Strict: henge.On}); err == nil {
			t.Fatal("a put reached all replicas although one is dead")
		}
	}
	b.await(`textOf('#banner.warn h1').startsWith('Degraded: ') && textOf('#nodes .down').startsWith('n3')`)
	b.await(`getComputedStyle(banner).backgroundColor !== getComputedStyle(document.querySelector('#all .card')).backgroundColor`)
	b.awaitText("#events", "n3 is down")
	b.awaitText("#why", "These times are in UTC")
	b.want(`textsOf('#events time').every(text => /:\d\d [A-Z]{3}/.test(text))`)
	audit(b, "degraded", "light", "dark")
	b.await(`/peak [\d.]*[1-9]/.test(textOf('figure:nth-child(2)'))`)
	b.want(`!document.getElementById('parsed')`)

	// Without its node, the page shows no node as healthy.
	must.Do(t, server.Config.Close())
	b.awaitText("#verdict", "n1 is not responding.")
	b.await(`textOf('#nodes .down').startsWith('n1not responding') && !document.querySelector('#nodes .good')`)
	b.want(`!stale.hidden && textOf('#stale').startsWith('Not updated since')`)
}

// openConsoleCluster starts three nodes in real time, which a browser needs.
func openConsoleCluster(t *testing.T, configure func(*henge.Options)) *testCluster {
	t.Helper()
	c := &testCluster{t: t, net: memnet.New(), nodes: make([]*henge.Node, 3), configure: configure}
	for i := range c.nodes {
		c.disks = append(c.disks, vfs.NewMem())
		c.open(i)
		t.Cleanup(func() {
			if c.nodes[i] != nil {
				c.close(i)
			}
		})
	}
	c.waitReady()
	return c
}

// retry repeats f until it succeeds, because on a busy machine any request can time out.
func retry(t *testing.T, f func() error) {
	t.Helper()
	deadline := time.Now().Add(browserTimeout)
	for err := f(); err != nil; err = f() {
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}

func errorOf(_ any, err error) error { return err }

func ensureBucket(t *testing.T, n *henge.Node, name string, settings henge.BucketChange) {
	t.Helper()
	retry(t, func() error { return errorOf(n.EnsureBucket(t.Context(), name, settings)) })
}

func putValue(t *testing.T, n *henge.Node, bucket, key, value string, o henge.WriteOptions) {
	t.Helper()
	o.Timeout = browserTimeout / 4
	retry(t, func() error { return errorOf(n.Bucket(bucket).Put(t.Context(), key, []byte(value), o)) })
}

// storeCarts stores the keys that browseKeys expects.
func storeCarts(t *testing.T, n *henge.Node) {
	t.Helper()
	ensureBucket(t, n, "carts", henge.BucketChange{Policy: new("lww"), Owner: new(markup), Coordinator: new("nearest"), QuotaBytes: new(int64(64 << 10))})
	values := map[string]string{markup: markup, "order": storedJSON}
	for i := range 25 {
		status := "open"
		if i%2 == 0 {
			status = "paid & sent"
		}
		values[fmt.Sprintf("user/%02d", i)] = fmt.Sprintf(`{"status":%q,"total":%d}`, status, 25-i)
	}
	for key, value := range values {
		putValue(t, n, "carts", key, value, henge.WriteOptions{W: henge.All, ContentType: "application/json"})
	}

	retry(t, func() error { return n.EnsureIndex(t.Context(), "carts", "by-status", "status", "total:number") })
	retry(t, func() error { return n.EnsureIndex(t.Context(), "carts", "misspelled", "stauts", markup) })
	ensureBucket(t, n, "orders~customer", henge.BucketChange{Strict: new(true)})
}

// awaitKeys waits until the key browser shows exactly the given keys.
func (b *browser) awaitKeys(keys ...string) {
	b.t.Helper()
	b.await(fmt.Sprintf(`textsOf('#keys a').join('|') === %q`, strings.Join(keys, "|")))
}

// queryIndexes sees the warning of an empty index, and then pages through a query, narrows it and reloads it.
func queryIndexes(b *browser) {
	b.t.Helper()
	b.awaitText("#index", "misspelled")
	b.enter("#index", "misspelled")
	b.await(`textOf('#index-note').includes('index is empty') && textOf('#keys') === 'No key matches.'`)
	b.awaitText("#index-note", "One omitted value is at key")
	b.awaitText("#buckets", "2 indexes")
	b.awaitText("#events", "Index created: by-status of carts")
	b.awaitText("#events", "Index built on")

	b.enter("#index", "by-status")
	b.enter("#fields input", "paid & sent")
	b.awaitText("#keys div", `{"status":"paid & sent","total":1}`)
	b.press("next")
	b.awaitKeys("user/04", "user/02", "user/00")
	b.enter("#from", "ten")
	b.awaitText("#keys-error", "not a decimal number")

	b.enter("#from", "7")
	b.enter("#before", "13")
	b.awaitKeys("user/18", "user/16", "user/14")
	b.enter("#reverse", "true")
	b.load("location.reload()")
	b.awaitKeys("user/14", "user/16", "user/18")
	b.await(`document.querySelector('#fields input').value === 'paid & sent' && before.value === '13'`)
}

// browseKeys pages through a prefix in both directions, returns to a place by reload and by Back, and opens values.
func browseKeys(b *browser) {
	b.t.Helper()
	awaitUsers := func(from, to int) {
		b.t.Helper()
		var keys []string
		for i := from; i < to; i++ {
			keys = append(keys, fmt.Sprintf("user/%02d", i))
		}
		b.awaitKeys(keys...)
	}

	b.enter("#filter", "CART")
	b.want(`textsOf('#buckets a').join() === 'carts'`)
	b.enter("#filter", "")
	b.press(`linkTo('#buckets', 'carts')`)
	b.await(`location.hash === '#bucket=carts'`)
	b.enter("#key", "user/")
	awaitUsers(0, 10)
	b.want(`previous.ariaDisabled === 'true'`)
	b.press(`document.querySelector('#inspect button')`)
	b.awaitText("#key-summary", "The list shows the keys that begin with this prefix.")

	b.press("next")
	awaitUsers(10, 20)
	b.press("next")
	awaitUsers(20, 25)
	b.want(`next.ariaDisabled === 'true' && document.activeElement === next`)

	b.press(`linkTo('#keys', 'user/21')`)
	b.awaitText("#explained h3", "user/21 in carts")
	b.load("location.reload()")
	awaitUsers(20, 25)
	b.awaitText("#explained pre", `"total": 4`)
	b.want(`bucket.value === 'carts' && key.value === 'user/'`)

	b.press("previous")
	awaitUsers(10, 20)
	b.eval("history.back()")
	awaitUsers(20, 25)
	b.eval("history.back()")
	b.awaitText("#explained h3", "user/ in carts")

	b.enter("#key", "")
	b.press(fmt.Sprintf("linkTo('#keys', %q)", markup))
	b.await(fmt.Sprintf("textOf('#explained pre') === %q && !document.getElementById('parsed')", markup))
	b.press(`linkTo('#keys', 'order')`)
	b.await(fmt.Sprintf("textOf('#explained pre') === %q", shownJSON))
}

// keepFocus checks that a bucket's link keeps the focus while its row changes and moves, and the button while it samples.
func keepFocus(b *browser, n *henge.Node) {
	b.t.Helper()
	b.await(`textOf('#buckets a') === 'carts'`)
	b.eval(`linkTo('#buckets', 'orders~customer').focus()`)
	putValue(b.t, n, "orders~customer", "ann/1", strings.Repeat("v", 10_000), henge.WriteOptions{W: henge.All})
	b.await(`textOf('#buckets a') === 'orders~customer'`)
	b.want(`document.activeElement === linkTo('#buckets', 'orders~customer')`)

	b.press("sample")
	b.await(`/^(Sampled at|Cannot)/.test(textOf('#top-note'))`)
	b.want(`document.activeElement === sample && sample.ariaDisabled === 'false'`)
}

// runAxe returns the findings of axe-core. It repeats a failed run, because a refresh can replace an element under analysis.
const runAxe = `(async () => {
	let found
	for (let i = 0; i < 3 && found !== ''; i++) found = await axe.run({resultTypes: ['violations']}).then(
		r => r.violations.flatMap(v => v.nodes.map(n => [v.id, n.html, n.failureSummary].join(' '))).join('\n'), String)
	return found
})()`

// audit checks the page with axe-core and for horizontal overflow, in the given colour schemes, on a phone and on a desktop.
func audit(b *browser, state string, schemes ...string) {
	b.t.Helper()
	if b.eval("!globalThis.axe") == true {
		b.eval(string(must.Get(os.ReadFile(os.Getenv("HENGE_AXE")))(b.t)) + "; 0")
	}

	for _, width := range []int{390, 1280} {
		for _, scheme := range schemes {
			name := fmt.Sprintf("%s-%s-%d", state, scheme, width)
			b.resize(width, 900)
			b.call("Emulation.setEmulatedMedia", object{"features": []object{{"name": "prefers-color-scheme", "value": scheme}}}, nil)
			b.await(fmt.Sprintf("matchMedia('(prefers-color-scheme: %s)').matches", scheme))
			if found := b.eval(runAxe); found != "" {
				b.t.Errorf("%s: axe-core reports:\n%s", name, found)
			}
			if got := b.eval("document.documentElement.scrollWidth"); got != float64(width) {
				b.t.Errorf("%s: the page is %v pixels wide", name, got)
			}
			if b.eval(`(e => e.scrollWidth > e.clientWidth)(document.getElementById('bucket-table'))`) != false {
				b.t.Errorf("%s: the columns of the bucket table do not fit", name)
			}
			if dir := os.Getenv("HENGE_SCREENSHOTS"); dir != "" {
				b.screenshot(filepath.Join(dir, name+".png"))
			}
		}
	}
}

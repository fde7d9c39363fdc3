package integration

import (
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/rpc/memnet"
)

const (
	// markup is used as a name, a key and a value. If the console parsed it, the page would have an element #parsed.
	markup = `<i id="parsed">x</i>`
	// A round trip through JavaScript values would change each of these members, or their order.
	storedJSON = `{"id":1234567890123456789,"2":[1.10,1e400,{ }],"1":"a, \"b\": [\u00e9","1":null}`
	shownJSON  = "{\n  \"id\": 1234567890123456789,\n  \"2\": [\n    1.10,\n    1e400,\n    {}\n  ],\n  \"1\": \"a, \\\"b\\\": [\\u00e9\",\n  \"1\": null\n}"
)

// The console works in a real browser, against a healthy cluster and then with a node down. HENGE_AXE names the script of
// axe-core, and enables the test. If HENGE_SCREENSHOTS names a directory, each audited page is saved there.
func TestConsole_Chromium(t *testing.T) {
	must.SkipUnlessLong(t)
	if os.Getenv("HENGE_AXE") == "" {
		t.Skip("the web console is not tested in a browser: install Chromium and set HENGE_AXE to axe-core's axe.min.js, as .ci/run does")
	}
	axe := string(must.Get(os.ReadFile(os.Getenv("HENGE_AXE")))(t))
	c := openConsoleCluster(t)
	server := httptest.NewServer(c.nodes[0].Handler())
	t.Cleanup(server.Close)
	b := startChromium(t)
	b.call("Page.navigate", object{"url": server.URL}, nil)
	b.await(`document.querySelector('#banner.good')`)
	b.eval(axe + `; globalThis.textOf = selector => document.querySelector(selector)?.textContent ?? ''; 0`)

	b.awaitText("#events", "Bucket created: carts.") // before the page was opened
	b.awaitText("#events", markup+" started.")
	b.awaitText("#nodes", "v1.2.3")
	b.await(`/\d+ (second|minute)s?\d+(\.\d)? [MG]iB/.test(textOf('#nodes'))`) // uptime and memory
	b.awaitText("#buckets", "coordinator nearest · owner "+markup)
	b.await(`/^27 [\d.]+ (B|KiB) \d+% of 64 KiB$/.test([...document.querySelectorAll('#buckets td')].slice(0, 3).map(e => e.textContent).join(' '))`) // keys, size and quota
	b.awaitText("#buckets", "strict quorum · partition keys")
	browseKeys(b)
	queryIndexes(b)
	b.await(`/peak [\d.]*[1-9]/.test(textOf('figure')) && document.querySelector('figure path').getAttribute('d')`)
	audit(b, "healthy")

	c.net.Kill(hostOf(2))
	for i := range 5 {
		if _, err := c.nodes[0].Bucket("carts").Put(t.Context(), fmt.Sprint("late", i), nil, henge.WriteOptions{W: henge.All, Strict: henge.On}); err == nil {
			t.Fatal("a put reached all replicas although one is dead")
		}
	}
	b.await(`textOf('#banner.warn h1').startsWith('Degraded: ') && textOf('#nodes .down').startsWith('n3')`)
	b.await(`getComputedStyle(banner).backgroundColor !== getComputedStyle(document.querySelector('#all .card')).backgroundColor`)
	b.awaitText("#events", "n3 is down")
	audit(b, "degraded")
	b.await(`/peak [\d.]*[1-9]/.test(textOf('figure:nth-child(2)'))`)
	if b.eval(`!!document.getElementById('parsed')`) != false {
		t.Error("the console parsed a user's text as markup")
	}
}

// openConsoleCluster starts three nodes in real time, which a browser needs, and stores the keys that browseKeys expects.
func openConsoleCluster(t *testing.T) *testCluster {
	t.Helper()
	c := &testCluster{t: t, net: memnet.New(), nodes: make([]*henge.Node, 3), configure: func(o *henge.Options) {
		if o.Version = "v1.2.3"; o.Name == hostOf(1) {
			o.Name += markup
		}
	}}
	for i := range c.nodes {
		c.disks = append(c.disks, vfs.NewMem())
		c.open(i)
		t.Cleanup(func() { c.close(i) })
	}
	c.waitReady()
	retry := func(f func() error) { // on a busy machine, any request can time out
		t.Helper()
		for deadline := time.Now().Add(browserTimeout); f() != nil; time.Sleep(100 * time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatal(f())
			}
		}
	}
	retry(func() error {
		_, err := c.nodes[0].CreateBucket(t.Context(), "carts", henge.BucketChange{Policy: new("lww"), Owner: new(markup), Coordinator: new("nearest"), QuotaBytes: new(int64(64 << 10))})
		return err
	})
	values := map[string]string{markup: markup, "order": storedJSON}
	for i := range 25 {
		status := "open"
		if i%2 == 0 {
			status = "paid & sent"
		}
		values[fmt.Sprintf("user/%02d", i)] = fmt.Sprintf(`{"status":%q,"total":%d}`, status, 25-i)
	}
	for key, value := range values {
		retry(func() error {
			_, err := c.nodes[0].Bucket("carts").Put(t.Context(), key, []byte(value), henge.WriteOptions{W: henge.All, ContentType: "application/json"})
			return err
		})
	}

	retry(func() error {
		return c.nodes[0].EnsureIndex(t.Context(), "carts", "by-status", "status", "total:number")
	})
	retry(func() error { return c.nodes[0].EnsureIndex(t.Context(), "carts", "misspelled", "stauts", markup) })
	retry(func() error {
		_, err := c.nodes[0].CreateBucket(t.Context(), "orders~customer", henge.BucketChange{Strict: new(true)})
		return err
	})
	return c
}

func (b *browser) awaitText(selector, text string) {
	b.t.Helper()
	b.await(fmt.Sprintf("textOf(%q).includes(%q)", selector, text))
}

// until repeats an action, because on a busy machine the request that it causes can time out.
func (b *browser) until(action, condition string) {
	b.t.Helper()
	b.await(fmt.Sprintf("%s || (Date.now() - (window.actedAt ?? 0) > 5000 && (window.actedAt = Date.now(), %s, false))", condition, action))
	b.eval("window.actedAt = 0")
}

// listed is the condition that the key browser shows exactly the given keys.
const listed = `[...document.querySelectorAll('#keys a')].map(a => a.textContent).join(' ') === %q`

// queryIndexes sees the warning of an empty index, and then pages through a query and narrows it.
func queryIndexes(b *browser) {
	b.t.Helper()
	enter := func(selector, value string) string {
		return fmt.Sprintf(`Object.assign(document.querySelector(%q), {value: %q}).dispatchEvent(new Event('input', {bubbles: true}))`, selector, value)
	}
	b.awaitText("#index", "misspelled")
	b.until(enter("#index", "misspelled"), `textOf('#index-note').includes('index is empty') && textOf('#keys') === 'No key matches.'`)
	b.awaitText("#index-note", "One omitted value is at key")
	b.awaitText("#buckets", "2 indexes")
	b.awaitText("#events", "Index created: by-status of carts")
	b.awaitText("#events", "Index built on")

	b.eval(enter("#index", "by-status"))
	paid := enter("#fields input", "paid & sent")
	b.until(paid, `textOf('#keys a') === 'user/24'`)
	b.awaitText("#keys div", `{"status":"paid & sent","total":1}`)
	b.until("next.disabled ? "+paid+" : next.click()", fmt.Sprintf(listed, "user/04 user/02 user/00"))
	b.until(enter("#from", "ten"), `textOf('#keys').includes('not a decimal number')`)

	b.eval(enter("#from", "7"))
	b.until(enter("#before", "13"), fmt.Sprintf(listed, "user/18 user/16 user/14"))
	b.until(enter("#reverse", "true"), fmt.Sprintf(listed, "user/14 user/16 user/18"))
}

// browseKeys pages through a prefix in both directions, and opens two values.
func browseKeys(b *browser) {
	b.t.Helper()
	const search = `key.value = %q, key.dispatchEvent(new Event('input'))`
	users := func(from, to int) (keys string) {
		for i := from; i < to; i++ {
			keys += fmt.Sprintf(" user/%02d", i)
		}
		return fmt.Sprintf(listed, keys[1:])
	}
	b.eval(`[...document.querySelectorAll('#buckets a')].find(a => a.textContent === 'carts').click()`)
	b.until(fmt.Sprintf(search, "user/"), users(0, 10)+" && previous.disabled")
	forward := "next.disabled ? key.dispatchEvent(new Event('input')) : next.click()" // after a failed listing, start over
	b.until(forward, users(10, 20))
	b.until(forward, users(20, 25)+" && next.disabled")
	b.until("previous.disabled ? "+forward+" : previous.click()", users(10, 20))
	b.until(fmt.Sprintf(search, ""), fmt.Sprintf("textOf('#keys a') === %q", markup))
	b.until(`document.querySelector('#keys a').click()`, fmt.Sprintf("textOf('#explained pre') === %q", markup))
	b.until(`document.querySelectorAll('#keys a')[1].click()`, fmt.Sprintf("textOf('#explained pre') === %q", shownJSON))
}

// runAxe returns the findings of axe-core. It repeats a failed run, because a refresh can replace an element under analysis.
const runAxe = `(async () => {
	let found
	for (let i = 0; i < 3 && found !== ''; i++) found = await axe.run({resultTypes: ['violations']}).then(
		r => r.violations.flatMap(v => v.nodes.map(n => [v.id, n.html, n.failureSummary].join(' '))).join('\n'), String)
	return found
})()`

// audit checks the page with axe-core and for horizontal overflow, in both colour schemes, on a desktop and on a phone.
func audit(b *browser, state string) {
	b.t.Helper()
	for _, width := range []int{1280, 390} {
		for _, scheme := range []string{"light", "dark"} {
			name := fmt.Sprintf("%s-%s-%d", state, scheme, width)
			b.call("Emulation.setDeviceMetricsOverride", object{"width": width, "height": 900, "deviceScaleFactor": 1, "mobile": false}, nil)
			b.call("Emulation.setEmulatedMedia", object{"features": []object{{"name": "prefers-color-scheme", "value": scheme}}}, nil)
			b.await(fmt.Sprintf("innerWidth === %d && matchMedia('(prefers-color-scheme: %s)').matches", width, scheme))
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

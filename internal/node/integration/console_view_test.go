package integration

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// wantHolds checks the sorted labels of the open key's replicas.
func (b *browser) wantHolds(labels string) {
	b.t.Helper()
	b.want(fmt.Sprintf(`textsOf('#replicas td:last-child').map(text => text.replace(/^\d | hint for.*/g, '')).sort().join() === %q`, labels))
	b.want(`textsOf('#replicas .good').every(text => text === 'up to date')`)
}

// A replica is up to date only if it has a copy, and every node has just confirmed that there is no later one.
func TestConsole_UpToDateNeedsEvidence(t *testing.T) {
	skipUnlessBrowser(t)
	c := openConsoleCluster(t, func(*henge.Options) {})
	putValue(t, c.nodes[0], "default", "price", "10", henge.WriteOptions{W: henge.All})
	b, server := openConsole(t, c)

	b.showKey("missing", "price", "The key has no value.")
	b.wantHolds("no copy,no copy,no copy")
	b.want(`textOf('#key-summary').includes('Its bucket does not exist.')`)
	b.showKey("default", "price", "Every read returns this result.")
	b.wantHolds("up to date,up to date,up to date")
	must.Do(t, server.Config.Close())
	b.await("!stale.hidden")
	b.wantHolds("latest at the last check,latest at the last check,latest at the last check")

	// n3 misses two writes, and is then the only node that runs.
	serve := func(n *henge.Node) string {
		server := httptest.NewServer(n.Handler())
		t.Cleanup(server.Close)
		return server.URL
	}
	c.close(2)
	putValue(t, c.nodes[0], "default", "price", "20", henge.WriteOptions{})
	putValue(t, c.nodes[0], "default", "new", "1", henge.WriteOptions{})
	b.open(serve(c.nodes[0]))
	b.showKey("default", "price", "n3 did not respond")
	b.wantHolds("latest of those that responded,latest of those that responded,no response")

	c.close(0)
	c.close(1)
	c.open(2)
	b.open(serve(c.nodes[2]))
	b.showKey("default", "price", "The key has one value.")
	b.want(`textOf('#explained pre') === '10'`)
	b.wantHolds("no response,no response,only copy that responded")
	b.showKey("default", "new", "The key has no value.")
	b.wantHolds("no copy,no response,no response")

	// The list's error names the nodes, and the banner folds away the command that can lose writes.
	b.awaitText("#keys-error", "Cannot list the keys")
	b.want(`textOf('#keys-error') === 'Cannot list the keys: too few replicas are available, because n1 and n2 did not respond.'`)
	b.awaitText("#banner code", "layout force")
	b.want(`!document.querySelector('#banner code').checkVisibility()`)
	audit(b, "alone", "light")
}

// isInView is a function that reports whether all of an element is in the window.
const isInView = `(e => (r => r.top >= 0 && r.left >= 0 && r.bottom <= innerHeight && r.right <= innerWidth)(e.getBoundingClientRect()))`

// Long keys can be told apart, the open one is marked, and its value and metadata are in view after a reload.
func TestConsole_LongKeys(t *testing.T) {
	skipUnlessBrowser(t)
	c := openConsoleCluster(t, func(*henge.Options) {})
	const prefix = "tenants/3f2b8c1e-7a45-4d09-9b6e-52c0d81f7a33/orders/2027-01-09/"
	for i := range 30 {
		o := henge.WriteOptions{W: henge.All, ContentType: "text/plain", Meta: map[string]string{"team": markup, "zone": "eu"}}
		putValue(t, c.nodes[0], "default", fmt.Sprintf("%s%04d", prefix, i), fmt.Sprint("order ", i), o)
	}
	b, _ := openConsole(t, c)

	for i, width := range []int{1280, 390} {
		b.resize(width, 800)
		key := fmt.Sprintf("%s%04d", prefix, 3+i)
		b.press(fmt.Sprintf("linkTo('#keys', %q)", key))
		b.awaitText("#explained pre", fmt.Sprint("order ", 3+i))
		b.want(`[...document.querySelectorAll('#keys a')].every(a => a.getBoundingClientRect().right <= keys.getBoundingClientRect().right)`)
		b.want(fmt.Sprintf(`textsOf('#keys [aria-current]').join() === %q`, key))
		b.want(fmt.Sprintf(`textsOf('.meta div').join() === %q && !document.getElementById('parsed')`, "team: "+markup+",zone: eu"))

		// The value stays in view while the other panels load.
		b.eval("scrollTo(0, 0); " + nextFrames)
		b.load("location.reload()")
		b.await(`textOf('#explained pre') && textsOf('#keys a').length === 10 && traffic && usage`)
		b.eval(nextFrames)
		b.want(isInView + `(document.querySelector('#explained pre'))`)
	}
	audit(b, "long-keys", "light", "dark")
}

// The view of a document lists the values that a concurrent write hides, and the replica that has yet to receive one.
func TestConsole_Conflicts(t *testing.T) {
	skipUnlessBrowser(t)
	c := openConsoleCluster(t, func(*henge.Options) {})
	n1, n3 := c.nodes[0], c.nodes[2]
	ensureBucket(t, n1, "baskets", henge.BucketChange{Policy: new("merge")})
	o := henge.WriteOptions{W: henge.All, ContentType: "application/json"}
	putValue(t, n1, "baskets", "alice", `{"id":1,"size":"M"}`, o)
	b, _ := openConsole(t, c)

	o.Context = must.Get(n1.Bucket("baskets").Get(t.Context(), "alice", henge.ReadOptions{R: henge.All, Timeout: browserTimeout / 4}))(t).Context
	putValue(t, n1, "baskets", "alice", `{"id":1234567890123456789,"size":"M"}`, o)
	putValue(t, n1, "baskets", "alice", `{"id":3,"size":"M"}`, o)
	b.showKey("baskets", "alice", "The key has a document with 2 fields.")
	b.want(`textOf('#key-summary').includes('Concurrent writes conflict in 1 field.')`)
	b.want(`textsOf('#conflicts tbody :is(th, td)').join() === 'id,3,1234567890123456789'`)
	audit(b, "conflicts", "light")

	// n1 and n2 have only the write that wins. They read like the merge, but they lack the conflict.
	pauseRepair(t, c)
	partitionLastNode(t, c, func() {
		putValue(t, n3, "baskets", "bob", `{"size":"S"}`, henge.WriteOptions{W: 1, ContentType: "application/json"})
		putValue(t, n1, "baskets", "bob", `{"size":"L"}`, henge.WriteOptions{ContentType: "application/json"})
	})
	b.showKey("baskets", "bob", "n3 is behind: 1 field differs.")
	b.await(`!textOf('#key-summary').includes('respond')`)
	b.wantHolds("behind,behind,behind")
}

// If the index of the open query is dropped, the list says so and shows the bucket's keys.
func TestConsole_DroppedIndex(t *testing.T) {
	skipUnlessBrowser(t)
	c := openConsoleCluster(t, func(*henge.Options) {})
	n := c.nodes[0]
	putValue(t, n, "default", "indexed", `{"status":"open"}`, henge.WriteOptions{W: henge.All, ContentType: "application/json"})
	putValue(t, n, "default", "other", `{}`, henge.WriteOptions{W: henge.All, ContentType: "application/json"})
	retry(t, func() error { return n.EnsureIndex(t.Context(), "default", "by-status", "status") })
	b, _ := openConsole(t, c)
	b.load(`location.hash = 'bucket=default&index=by-status&eq=open'; location.reload()`)
	b.awaitKeys("indexed")

	retry(t, func() error { return n.DropIndex(t.Context(), "default", "by-status") })
	b.awaitKeys("indexed", "other")
	b.want(`textOf('#index-note').includes('by-status does not exist') && textOf('#keys-error') === '' && location.hash === '#bucket=default'`)
}

// The console works wherever an application mounts the handler, also for keys that a router would clean.
func TestConsole_Mounted(t *testing.T) {
	skipUnlessBrowser(t)
	c := openConsoleCluster(t, func(*henge.Options) {})
	n := c.nodes[0]
	keys := []string{"a/../b", "a//b", "a/b"}
	for _, key := range keys {
		putValue(t, n, "default", key, "value of "+key, henge.WriteOptions{W: henge.All})
	}
	mux := func(pattern string, h http.Handler) http.Handler {
		m := http.NewServeMux()
		m.Handle(pattern, h)
		return m
	}
	stripped := http.StripPrefix("/henge", n.Handler())
	b := startChromium(t)

	for _, mount := range []struct {
		handler      http.Handler
		path, prefix string
	}{
		{stripped, "/henge/", "/henge"},
		{mux("/henge/", stripped), "/henge/", "/henge"},
		{mux("/henge/", stripped), "/henge", "/henge"},
		{mux("/", n.Handler()), "/", ""},
		{stripped, "/henge", "/henge"},
	} {
		server := httptest.NewServer(mount.handler)
		t.Cleanup(server.Close)
		b.open(server.URL + mount.path + "#bucket=default")
		b.awaitKeys(keys...)
		for _, key := range keys {
			b.press(fmt.Sprintf("linkTo('#keys', %q)", key))
			b.await(fmt.Sprintf("textOf('#explained pre') === %q", "value of "+key))
		}
		b.await("traffic && usage")
		b.want(fmt.Sprintf("textOf('#feed code').endsWith(%q)", " --url "+server.URL+mount.prefix))
	}
}

// A size that the cluster has yet to count is marked as such.
func TestConsole_UnknownSizes(t *testing.T) {
	skipUnlessBrowser(t)
	c := openConsoleCluster(t, func(*henge.Options) {})
	putValue(t, c.nodes[0], "default", "k", "v", henge.WriteOptions{W: henge.All})
	b, _ := openConsole(t, c)
	b.await("usage?.buckets.length && view.nodes[0].figures")

	// Counting is too quick to be seen reliably, so the responses are edited. TestUsage_AfterCrash checks the real ones.
	b.want(`(usage.buckets[0].size_unknown = true, showBuckets(), textOf('#buckets td') === '–' && textOf('#bucket-note').includes('not known yet'))`)
	b.want(`(delete view.nodes[0].figures.data_bytes, showNodes(), textOf('#nodes tr').includes('counting'))`)
}

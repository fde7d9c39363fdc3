package integration

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// showKey follows a link to a key, and waits until its summary contains all the texts.
func (b *browser) showKey(bucket, key string, texts ...string) {
	b.t.Helper()
	b.eval(fmt.Sprintf(`location.hash = new URLSearchParams({bucket: %q, key: %q}); document.getElementById('keys-panel').scrollIntoView()`, bucket, key))
	condition := fmt.Sprintf("openKey.bucket === %q && openKey.k.key === %q", bucket, key)
	for _, text := range texts {
		condition += fmt.Sprintf(" && textOf('#key-summary').includes(%q)", text)
	}
	b.await(condition)
}

// shownContent returns the current values on the screen, or a document's fields as name=value, in sorted order.
func (b *browser) shownContent() []string {
	b.t.Helper()
	const script = `JSON.stringify([...textsOf('.value:not(.outdated) pre'), ...[...document.querySelectorAll('#document tbody tr:not(.outdated)')]
		.filter(row => row.querySelector('code')).map(row => row.cells[0].textContent + '=' + row.querySelector('code').textContent)].sort())`
	var content []string
	must.Do(b.t, json.Unmarshal(fmt.Append(nil, b.eval(script)), &content))
	return content
}

// readContent returns what a get of all replicas returns, in the form of shownContent.
func readContent(t *testing.T, bucket kv.Bucket, key string) (content []string) {
	t.Helper()
	var value henge.Value
	retry(t, func() (err error) {
		value, err = bucket.Get(t.Context(), key, henge.ReadOptions{R: henge.All})
		if errors.Is(err, henge.ErrNotFound) {
			return nil
		}
		return err
	})

	for _, s := range value.Siblings {
		var fields map[string]json.RawMessage
		if json.Unmarshal(s.Data, &fields) != nil {
			content = append(content, string(s.Data))
		}
		for name, field := range fields {
			content = append(content, name+"="+string(field))
		}
	}
	slices.Sort(content)
	return content
}

// pauseRepair stops hinted handoff and anti-entropy, so that a replica stays behind.
func pauseRepair(t *testing.T, c *testCluster) {
	t.Helper()
	for _, n := range c.nodes {
		server := httptest.NewServer(n.Handler())
		body := must.Get(json.Marshal(request.Govern{Pause: request.WorkClasses()}))(t)
		r := must.Get(http.NewRequestWithContext(t.Context(), http.MethodPut, server.URL+wire.NodeGovernor, bytes.NewReader(body)))(t)
		r.Header.Set("Content-Type", "application/json")
		response, err := server.Client().Do(r)
		if err != nil {
			t.Fatal(err)
		}
		must.Do(t, response.Body.Close())
		server.Close()
		if response.StatusCode != http.StatusOK {
			t.Fatalf("pause background work: %s", response.Status)
		}
	}
}

// partitionLastNode blocks all traffic between n3 and the others while f runs. It first waits until both sides have noticed,
// because they would otherwise send writes that arrive when the partition heals.
func partitionLastNode(t *testing.T, c *testCluster, f func()) {
	t.Helper()
	c.net.Cut("n3", "n1")
	c.net.Cut("n3", "n2")
	retry(t, func() error {
		for _, n := range c.nodes {
			status := n.Status(t.Context())
			for _, m := range status.Members {
				if isSameSide := (m.Name == "n3") == (status.Name == "n3"); isSameSide != (m.Health == request.HealthUp) {
					_, err := n.Bucket("default").Get(t.Context(), "replaced", henge.ReadOptions{R: henge.All}) // only a failed call marks a node down
					return errors.Join(fmt.Errorf("%s considers %s %s", status.Name, m.Name, m.Health), err)
				}
			}
		}
		return nil
	})

	f()
	c.net.Mend("n3", "n1")
	c.net.Mend("n3", "n2")
}

// After a network partition, the view of each key names the replicas that are behind, and shows what a get of all replicas
// returns.
func TestConsole_KeyStates(t *testing.T) {
	skipUnlessBrowser(t)
	c := openConsoleCluster(t, func(*henge.Options) {})
	n1, n3 := c.nodes[0], c.nodes[2]
	registers := map[string]henge.BucketChange{"default": {}, "latest": {Policy: new("lww")}, "stock": {Linearizable: new(true)}}
	all := henge.WriteOptions{W: henge.All, ContentType: "text/plain"}
	merge := func(n *henge.Node, o henge.WriteOptions, edits ...henge.Edit) {
		t.Helper()
		o.Timeout = browserTimeout / 4
		retry(t, func() error { return errorOf(n.Bucket("baskets").MergeWith(t.Context(), "alice", o, edits...)) })
	}

	// All replicas begin with the same content. The document has 40 fields.
	for bucket, settings := range registers {
		ensureBucket(t, n1, bucket, settings)
		putValue(t, n1, bucket, "replaced", "old", all)
		putValue(t, n1, bucket, "deleted", "old", all)
	}
	ensureBucket(t, n1, "baskets", henge.BucketChange{Policy: new("merge")})
	edits := []henge.Edit{henge.Set("note", "ring twice"), henge.Set("code", "X"), henge.Expire("code", time.Hour), henge.Set("<b>", markup)}
	for i := range 35 {
		edits = append(edits, henge.Set(fmt.Sprintf("item%02d", i), i))
	}
	merge(n1, henge.WriteOptions{W: henge.All}, append(edits, henge.Add("coupons", "A", "B"), henge.Inc("visits", 60))...)
	pauseRepair(t, c)
	b, _ := openConsole(t, c)

	partitionLastNode(t, c, func() {
		for bucket := range registers {
			putValue(t, n1, bucket, "replaced", "new", henge.WriteOptions{ContentType: "text/plain"})
			retry(t, func() error { return errorOf(n1.Bucket(bucket).Delete(t.Context(), "deleted", henge.WriteOptions{})) })
		}
		putValue(t, n1, "default", "contended", "milk", henge.WriteOptions{ContentType: "text/plain"})
		putValue(t, n3, "default", "contended", "eggs", henge.WriteOptions{W: 1, ContentType: "text/plain"})
		merge(n1, henge.WriteOptions{}, henge.Drop("note"), henge.Set("gift", true), henge.Set("visits", 0), henge.Remove("coupons", "B"), henge.Add("coupons", "C"))
		merge(n3, henge.WriteOptions{W: 1}, henge.Inc("visits", 10))

		b.showKey("default", "contended", "The key has one value. n3 did not respond", "R=3 fails")
	})

	// Look at all keys before the first get repairs any.
	shown := make(map[[2]string][]string)
	look := func(bucket, key string, texts ...string) {
		t.Helper()
		b.showKey(bucket, key, texts...)
		b.await(`!textOf('#key-summary').includes('respond')`)
		shown[[2]string{bucket, key}] = b.shownContent()
	}
	for _, bucket := range slices.Sorted(maps.Keys(registers)) {
		reads := "A read with R=1 can be stale, as when it reaches only n3. A read with R=2 or 3 returns this result."
		if bucket == "stock" {
			reads = "No read is stale"
		}
		look(bucket, "deleted", "The key was deleted.", "n3 is behind: it has an outdated value.", reads)
		look(bucket, "replaced", "The key has one value.", "n3 is behind: it has an outdated value.", reads)
		b.await(`textOf('.value.outdated b') === 'outdated, on n3' && textOf('.value.outdated pre') === 'old'`)
	}
	b.showKey("default", "replaced", "n3 is behind")
	audit(b, "stale", "light")

	look("default", "contended", "The key has 2 siblings", "n3 is behind: it has 1 of the 2 siblings.", "A read with R=2 can be stale")
	audit(b, "siblings", "light")

	look("baskets", "alice", "The key has a document with 40 fields.", "n1 is behind: 1 field differs.", "n3 is behind: 4 fields differ.")
	b.awaitText("#document", `couponsset["A","C"]on n3setlacks "C"still has "B"giftbooleantrueon n3absentvisitscounter`)
	b.awaitText("#document", `noteremovedon n3string"ring twice"`)
	b.await(`/codestring"X"expires in \d+ minutes/.test(textOf('#document')) && textsOf('#document .outdated').length === 6`)
	b.want(`!document.getElementById('parsed')`)
	audit(b, "document", "light")

	for name, content := range shown {
		if want := readContent(t, n1.Bucket(name[0]), name[1]); !slices.Equal(content, want) {
			t.Errorf("%s: the console has shown %q, but a get returns %q", name, content, want)
		}
	}

	// The get has repaired the open key, which the page notices.
	b.await(`textOf('#key-summary').includes('Every read returns this result.') && !document.querySelector('#document .outdated')`)
}

// The list and the open key follow writes, expiries, and an outage of two nodes, without any input.
func TestConsole_KeysStayCurrent(t *testing.T) {
	skipUnlessBrowser(t)
	c := openConsoleCluster(t, func(*henge.Options) {})
	n1, all := c.nodes[0], henge.WriteOptions{W: henge.All}
	ensureBucket(t, n1, "stock", henge.BucketChange{Linearizable: new(true)})
	b, _ := openConsole(t, c)
	wantShown := func(bucket, key string) {
		t.Helper()
		if got, want := b.shownContent(), readContent(t, n1.Bucket(bucket), key); !slices.Equal(got, want) {
			t.Errorf("%s: the console shows %q, but a get returns %q", key, got, want)
		}
	}

	b.showKey("stock", "apples", "The key has no value.")
	b.awaitText("#keys", "No key matches.")
	wantShown("stock", "apples")
	putValue(t, n1, "stock", "apples", "12", henge.WriteOptions{W: henge.All, TTL: time.Hour})
	b.awaitKeys("apples")
	b.await(`/expires in \d+ minutes/.test(textOf('.value'))`)
	wantShown("stock", "apples")
	putValue(t, n1, "stock", "apples", "11", henge.WriteOptions{W: henge.All, TTL: time.Second})
	b.awaitText("#key-summary", "The key has expired.")
	wantShown("stock", "apples")

	showUnusualKeys(b, n1)
	followChanges(b, n1)

	// With two nodes down, the last one's value is shown, although no read succeeds.
	putValue(t, n1, "stock", "pears", "7", all)
	b.showKey("stock", "pears", "The key has one value.")
	b.awaitKeys("pears")
	c.close(1)
	c.close(2)
	b.awaitText("#keys-error", "Not updated since")
	b.awaitText("#key-summary", "Every read fails")
	b.want(`textOf('#explained pre') === '7' && !textOf('#explained').includes('R=1')`)
	b.load("location.reload()")
	b.awaitText("#keys-error", "Cannot list the keys")

	c.open(1)
	c.open(2)
	b.awaitKeys("pears")
	b.await(`textOf('#keys-error') === '' && textOf('#key-summary').includes('No read is stale') && !textOf('#key-summary').includes('respond')`)
	wantShown("stock", "pears")
}

// followChanges sees a write in the change feed, and opens its key from there.
func followChanges(b *browser, n *henge.Node) {
	b.t.Helper()
	ensureBucket(b.t, n, "orders", henge.BucketChange{Policy: new("lww"), Changes: new(true)})
	b.awaitText("#follow", "orders")
	b.eval(`Object.assign(follow, {value: 'orders'}).dispatchEvent(new Event('change'))`)

	// The feed begins when its request arrives, so an early write may be missed.
	retry(b.t, func() error {
		putValue(b.t, n, "orders", "o1", markup, henge.WriteOptions{W: henge.All})
		if text := fmt.Sprint(b.eval(`textOf('#feed')`)); !strings.HasSuffix(text, "o1 "+markup) {
			return fmt.Errorf("the feed shows %q", text)
		}
		return nil
	})
	b.press(`linkTo('#feed', 'o1')`)
	b.awaitText("#explained pre", markup)
}

// showUnusualKeys checks keys with spaces and in other scripts, and values that are binary or large.
func showUnusualKeys(b *browser, n *henge.Node) {
	b.t.Helper()
	const japanese, persian = "山田\u3000太郎", "می\u200cروم"
	large := strings.Repeat("0123456789", 10_000)
	for key, value := range map[string]string{"a b": "\x00\x01v", "a  b ": large, japanese: "", persian: "", "x\u200cy": "", "\xff": "binary key"} {
		putValue(b.t, n, "default", key, value, henge.WriteOptions{W: henge.All, ContentType: "image/x-test"})
	}

	b.showKey("default", "a b", "one value")
	b.awaitKeys(`a\u0020\u0020b\u0020`, "a b", `x\u200cy`, persian, japanese, "/w== (base64)")
	b.await(`textOf('.value').endsWith('Binary data, in hexadecimal:00 01 76')`)
	b.press(`linkTo('#keys', '/w== (base64)')`)
	b.awaitText("#explained pre", "binary key")

	dir := b.t.TempDir()
	b.call("Browser.setDownloadBehavior", object{"behavior": "allowAndName", "downloadPath": dir}, nil)
	b.showKey("default", "a  b ", "one value")
	b.await(`/98 KiBimage\/x-testDownloadToo large to display/.test(textOf('.value'))`)
	b.press(`document.querySelector('.value button')`)
	retry(b.t, func() error {
		files := must.Get(os.ReadDir(dir))(b.t)
		if len(files) != 1 || strings.HasSuffix(files[0].Name(), ".crdownload") {
			return fmt.Errorf("the downloads are %v", files)
		}
		data, err := os.ReadFile(filepath.Join(dir, files[0].Name()))
		if string(data) != large {
			return errors.Join(fmt.Errorf("the download has %d bytes", len(data)), err)
		}
		return nil
	})
}

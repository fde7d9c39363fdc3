package backup

import (
	"bytes"
	"encoding/json"
	"path/filepath"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// Any manifest that is accepted can be listed and saved, and any time selects files inside the directory that begin
// with a full backup. The data files have the export format, which is fuzzed in package records.
func FuzzManifest(f *testing.F) {
	const files = `"files":[{"name":"b/1-all.gz","all":true,"began":"2026-01-01T00:00:00Z","ended":"2026-01-01T00:00:01Z","cluster":"x"},` +
		`{"name":"b/2-new.gz","began":"2026-01-02T00:00:00Z","ended":"2026-01-02T00:00:01Z","dropped":"2026-01-03T00:00:00Z"}]`
	f.Add([]byte(`{"version":1,"complete":"2026-01-02T00:00:00Z","buckets":{"b":{`+files+`}}}`), "2026-01-02 00:00") // as release 0.3.0 writes it
	f.Add([]byte(`{"version":1,"created":"2026-01-01T00:00:00Z","buckets":{"b":{`+files+`}},"tokens":[{}],"restore_points":[`+
		`{"began":"2026-01-01T00:00:00Z","ended":"2026-01-01T00:00:02Z","buckets":1,"only":["b"],"missing":["c"]}]}`), "20260101T000000.000Z")
	f.Add([]byte(`{"version":1,"buckets":{"b":{"files":[{"name":"../x","all":true}]}}}`), "2026-01-02T00:00+01:00")
	f.Add([]byte(`{"version":1,"buckets":{"b":null}}`), "")
	empty := f.TempDir()
	f.Fuzz(func(t *testing.T, raw []byte, when string) {
		m, err := decodeManifest(raw)
		if err != nil {
			return
		}
		selector, _ := ParseSelector(when) // an invalid time selects the newest backup
		d := &Directory{Manifest: m, store: localStore(empty), ctx: t.Context()}
		r := &restoreRun{dir: d, at: selector.resolve(&m)}
		r.EnsureDefaults()
		must.Get(d.List(nil))(t)
		d.tokensAt(r.at)
		for _, name := range r.bucketsAtRestorePoint() {
			if h := m.Buckets[name]; h != nil && h.lastEndedBy(r.at) >= 0 {
				checkChain(t, h.chainTo(h.lastEndedBy(r.at)), r.at)
			}
		}
		if saved, err := json.Marshal(m); err == nil && !m.Created.IsZero() { // Marshal rejects some time zones that Unmarshal accepts
			if again := must.Get(json.Marshal(must.Get(decodeManifest(saved))(t)))(t); !bytes.Equal(saved, again) {
				t.Errorf("saved as\n%s\nand then as\n%s", saved, again)
			}
		}
	})
}

func checkChain(t *testing.T, chain []File, at time.Time) {
	if len(chain) == 0 || !notAfter(chain[len(chain)-1].Ended, at) {
		t.Fatalf("selected %+v for %v", chain, at)
	}
	for i, f := range chain {
		if f.Full != (i == 0) || !filepath.IsLocal(filepath.FromSlash(f.Name)) {
			t.Errorf("file %d of the chain is %+v", i, f)
		}
	}
}

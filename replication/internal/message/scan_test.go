package message

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

func FuzzDecodeKeyPage(f *testing.F) {
	stale := ring.NewPartitionSet(64)
	stale.Add(7)
	page := KeyPage{End: []byte("z"), Stale: stale, Rows: []Row{
		{Pos: ScanPosition{Key: []byte("a")}, Object: sampleObject()}, {Pos: ScanPosition{Key: []byte("\xff")}, Object: sampleObject().Strip()},
	}}
	good := must.Get(page.Encode())(f)
	f.Add(good)
	f.Add([]byte{2, '{', '}', 1})
	f.Fuzz(func(t *testing.T, b []byte) {
		page, err := DecodeKeyPage(b, KeyScanRequest{Bucket: "b"})
		if err != nil {
			return
		}
		encoded := must.Get(page.Encode())(t)
		again, err := DecodeKeyPage(encoded, KeyScanRequest{Bucket: "b"})
		if err != nil {
			t.Fatalf("cannot decode the re-encoded page: %v", err)
		}
		if diff := cmp.Diff(page.End, again.End); diff != "" || len(page.Rows) != len(again.Rows) || page.Stale.Len() != again.Stale.Len() {
			t.Errorf("after a round trip: %d rows, want %d; end %q, want %q", len(again.Rows), len(page.Rows), again.End, page.End)
		}
	})
}

// If values were requested, a page without them is rejected, because the client would see them as empty.
func TestDecodeKeyPage_RejectsMissingValues(t *testing.T) {
	raw := must.Get(KeyPage{Rows: []Row{{Pos: ScanPosition{Key: []byte("a")}, Object: sampleObject().Strip()}}}.Encode())(t)
	for _, query := range []KeyScanRequest{{}, {Values: true, MaxValueBytes: 1}} {
		if _, err := DecodeKeyPage(raw, query); err != nil {
			t.Errorf("%+v: %v", query, err)
		}
	}
	if _, err := DecodeKeyPage(raw, KeyScanRequest{Values: true}); err == nil {
		t.Error("a page without the requested values was accepted")
	}
}

// Epoch digests differ between GC rounds, except that a node without usable epochs matches any other.
func TestEpochDigest_Matches(t *testing.T) {
	round := func(n uint64) storage.Epochs { return storage.Epochs{Raised: causal.Epoch{Number: 1, Round: n << 8}} }
	awaited, quarantined := round(3), round(3)
	awaited.Awaited, quarantined.Fenced = true, true
	for name, tc := range map[string]struct {
		a, b   storage.Epochs
		agrees bool
	}{
		"same round":            {round(1), round(1), true},
		"no round on either":    {storage.Epochs{}, storage.Epochs{}, true},
		"different rounds":      {round(1), round(2), false},
		"no round on one":       {round(1), storage.Epochs{}, false},
		"new store":             {round(1), awaited, true},
		"quarantined partition": {quarantined, round(1), true},
	} {
		if got := EpochDigestOf(tc.a).Matches(EpochDigestOf(tc.b)); got != tc.agrees {
			t.Errorf("%s: Matches = %v", name, got)
		}
	}
}

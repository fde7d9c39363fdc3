package causal

import (
	"encoding/hex"
	"testing"
)

// A removal cancels only the expiries that it has found the key to outlive.
func TestRemoval_FinalExpiry(t *testing.T) {
	var stamp Stamp
	write := func(o *Object, w Write) *Object {
		stamp++
		w.Dot, w.Stamp, w.Op, w.Policy = Dot{Actor(stamp), 1}, stamp, OpID{0, byte(stamp)}, Siblings
		return o.Put(w)
	}
	remove := func(found, read *Object, now int64) *Object {
		next := write(found, Write{Tombstone: true, Seen: new(read.Seen())})
		return next.RecordRemoval(OpID{0, byte(stamp)}, found, now)
	}

	short, long := write(nil, Write{Expiry: 10}), write(nil, Write{Expiry: 100})
	both := Join(short, long)
	inTime, late := remove(long, long, 50), remove(long, long, 150)
	for name, tc := range map[string]struct {
		o           *Object
		wantExpiry  int64
		wantVersion Stamp
	}{
		"in time":                   {inTime, 0, 2},
		"in time, twice":            {remove(inTime, inTime, 150), 0, 2},
		"late":                      {late, 100, 0},
		"late, twice":               {remove(late, late, 160), 100, 0},
		"sibling had expired":       {remove(both, long, 50), 0, 2},
		"sibling is reclaimed":      {remove(both, long, 50).Reclaimed(), 0, 2},
		"sibling expires later":     {remove(both, short, 5), 100, 0},
		"sibling is deleted late":   {remove(remove(both, short, 5), long, 150), 100, 0},
		"unseen sibling":            {Join(inTime, short), 10, 0},
		"beside an ordinary delete": {Join(inTime, write(short, Write{Tombstone: true})), 0, 0},
	} {
		if expiry, version := tc.o.FinalExpiry(), tc.o.RemovedVersion(); expiry != tc.wantExpiry || version != tc.wantVersion {
			t.Errorf("%s: got the expiry %d and the removed version %d, want %d and %d", name, expiry, version, tc.wantExpiry, tc.wantVersion)
		}
	}
}

func TestRemoval_Encoding(t *testing.T) {
	meta := removal{liveVersion: 1, expiry: 2}.encode()
	if got := meta[0].Name + hex.EncodeToString([]byte(meta[0].Value)); got != ":00000000000000010000000000000002" {
		t.Errorf("the encoding is %s", got)
	}
}

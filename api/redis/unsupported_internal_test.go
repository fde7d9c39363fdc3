package redis

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// However many buckets the clients name, the entries and log lines stay bounded, and the entries expire.
func TestUnsupported_Bounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var u UnsupportedCommands
		lines := 0
		for range 4 {
			for i := range 1000 {
				if _, shouldLog := u.add(fmt.Sprint("bucket", i), "zadd"); shouldLog {
					lines++
				}
			}
			time.Sleep(unsupportedLogInterval / 2)
		}
		if entries := len(u.Recent()); entries != maxUnsupportedEntries || lines != 2*maxUnsupportedEntries {
			t.Errorf("%d entries and %d log lines in two intervals, with a limit of %d entries", entries, lines, maxUnsupportedEntries)
		}

		time.Sleep(request.UnsupportedWindow)
		u.add("late", "sadd")
		if recent := u.Recent(); len(recent) != 1 || recent[0].Bucket != "late" {
			t.Errorf("after the window: %v", recent)
		}
	})
}

package drill

import (
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/nemesis"
)

func TestASlowDiskIsNoMatterOfTheOtherNodes(t *testing.T) {
	must.HaveTime(t)
	if f := nemesis.Look(t.Context(), t.TempDir()).Find(nemesis.DiskQuota); !f.Able {
		t.Skipf("this machine slows down no disk: %s", f.Why)
	}
	t.Parallel()
	var told strings.Builder
	held, err := Disk(t.Context(), Options{Dir: t.TempDir(), Phase: time.Second, Out: &told, Counted: true})
	if err != nil || !held {
		t.Errorf("held: %v, error %v; it told:\n%s", held, err, &told)
	}
}

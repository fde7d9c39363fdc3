package integration

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/hengedb/henge"
)

// sharedFS is a file system that other programs have filled, except for free bytes.
type sharedFS struct {
	vfs.FS
	free uint64
}

func (fs sharedFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	const total = 100 << 30
	return vfs.DiskUsage{TotalBytes: total, UsedBytes: total - fs.free, AvailBytes: fs.free}, nil
}

// If other programs fill a node's disk, the advice does not suggest deleting keys, before or after it rejects puts.
func TestView_DiskFilledByOthers(t *testing.T) {
	for want, free := range map[string]uint64{"The disk of n1 is nearly full": 5 << 30, "The disk of n1 is full": 100 << 20} {
		configure := func(o *henge.Options) { o.Seams.FS = sharedFS{o.Seams.FS, free} }
		withClusterOptions(t, 1, configure, func(t *testing.T, c *testCluster) {
			checkVerdict(t, "n1", c.view(0), []string{want, "remove other files"}, "delete data", "delete keys")
		})
	}
}

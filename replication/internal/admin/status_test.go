package admin_test

import (
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

func TestStatus_ForecastsFullDisk(t *testing.T) {
	must.SkipUnlessLong(t)
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		n := c.nodes[0]
		for minute := range 45 {
			if disk := n.Status(t.Context()).Disk; minute < 30 && disk.FullIn != 0 {
				t.Fatalf("after only %d minutes the disk is forecast to be full in %s", minute, disk.FullIn)
			}
			n.Free.Store(n.Free.Load() - 1<<30)
			time.Sleep(time.Minute)
		}
		disk := n.Status(t.Context()).Disk
		want := time.Duration((disk.Free-disk.Mark)>>30) * time.Minute
		if off := disk.FullIn - want; off.Abs() > want/10 {
			t.Errorf("at 1 GiB per minute the disk is forecast to be full in %s, want about %s", disk.FullIn, want)
		}
	})
}

func TestStatus_ReportsDownSince(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		time.Sleep(time.Minute)
		c.Kill(c.nodes[2].Name)
		before := time.Now()
		c.nodes[0].health.MarkDown(c.nodes[2].ID, "it died")
		time.Sleep(time.Minute)
		for _, m := range c.nodes[0].Status(t.Context()).Members {
			switch {
			case m.ID != c.nodes[2].ID && !m.Since.IsZero():
				t.Errorf("%s is %s since %v", m.Name, m.Health, m.Since)
			case m.ID == c.nodes[2].ID && !m.Since.Equal(before):
				t.Errorf("%s is %s since %v, want %v", m.Name, m.Health, m.Since, before)
			}
		}
	})
}

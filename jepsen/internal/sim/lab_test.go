package sim

import (
	"log/slog"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
)

// debugLogger returns a logger for the nodes if HENGE_LAB_LOG is set, and nil otherwise.
func debugLogger() *slog.Logger {
	if os.Getenv("HENGE_LAB_LOG") == "" {
		return nil
	}
	return slog.New(slog.NewTextHandler(os.Stderr, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

// withLab is Test with debugLogger.
func withLab(t *testing.T, o Options, f func(t *testing.T, l *Lab)) {
	t.Helper()
	o.Logger = debugLogger()
	Test(t, o, f)
}

func TestLab_KillAndRestart(t *testing.T) {
	withLab(t, Options{Nodes: 3, Seed: 1}, func(t *testing.T, l *Lab) {
		bucket := func(i int) *henge.Bucket { return l.Nodes()[i].Process().Bucket("default") }
		receipt, err := bucket(0).Put(t.Context(), "k", []byte("v"), henge.WriteOptions{W: henge.All})
		if err != nil || receipt.Acks != 3 {
			t.Fatalf("put: %+v, %v", receipt, err)
		}
		value, err := bucket(1).Get(t.Context(), "k", henge.ReadOptions{})
		if data, _ := value.Bytes(); string(data) != "v" || err != nil {
			t.Errorf("get: %q, %v; want v", data, err)
		}
		l.Nodes()[2].Kill()
		if _, err := bucket(0).Put(t.Context(), "k", []byte("w"), henge.WriteOptions{}); err != nil {
			t.Errorf("put with one node down: %v", err)
		}
		if l.Nodes()[2].Process() != nil {
			t.Error("Process of a killed node is not nil")
		}
		must.Do(t, l.Nodes()[2].Start(t.Context()))
		must.Do(t, l.Nodes()[2].AwaitReady(t.Context()))
		time.Sleep(settleTime)
		for _, debt := range l.Drain(t.Context()) {
			if debt.Hints > 0 {
				t.Errorf("%s still has %d pending hints", debt.Node, debt.Hints)
			}
		}
		value, err = bucket(2).Get(t.Context(), "k", henge.ReadOptions{R: 1})
		if data, _ := value.Bytes(); string(data) != "w" || err != nil {
			t.Errorf("get from the restarted node: %q, %v; want w", data, err)
		}
	})
}

func TestPowerOff_KeepsAcknowledgedWrites(t *testing.T) {
	for _, kept := range []int{0, 50, 100} {
		withLab(t, Options{Nodes: 1, Replicas: 1, Seed: 2}, func(t *testing.T, l *Lab) {
			n := l.Nodes()[0]
			must.Get(n.Process().Bucket("default").Put(t.Context(), "k", []byte("v"), henge.WriteOptions{}))(t)
			n.PowerOff(kept)
			must.Do(t, n.Start(t.Context()))
			must.Do(t, n.AwaitReady(t.Context()))
			value, err := n.Process().Bucket("default").Get(t.Context(), "k", henge.ReadOptions{})
			if data, _ := value.Bytes(); string(data) != "v" || err != nil {
				t.Errorf("with %d%% of unsynced data kept: %q, %v; want v", kept, data, err)
			}
		})
	}
}

func TestSide_CountsConnectedNodes(t *testing.T) {
	withLab(t, Options{Nodes: 5, Seed: 3}, func(t *testing.T, l *Lab) {
		n := l.Nodes()
		side := func(want ...int) {
			t.Helper()
			for i, w := range want {
				if got := l.Side(n[i]); got != w {
					t.Errorf("Side(%s) = %d; want %d", n[i].Name(), got, w)
				}
			}
		}
		time.Sleep(settleTime)
		side(5, 5, 5, 5, 5)
		l.Net.Split([]string{"n1", "n2", "n3"}, []string{"n4", "n5"})
		side(3, 3, 3, 2, 2)
		l.Net.Heal()
		side(3, 3, 3, 2, 2)
		time.Sleep(settleTime)
		l.Net.Cut("n1", "n2")
		side(4, 4, 0, 0, 0)
		l.Net.Heal()
		time.Sleep(settleTime)
		n[4].Kill()
		side(4, 4, 4, 4, 0)
	})
}

func TestOpen_RejectsInvalidOptions(t *testing.T) {
	for name, o := range map[string]Options{
		"too many nodes":    {Nodes: 129},
		"negative replicas": {Replicas: -1},
		"negative skew":     {Skew: -1},
	} {
		if _, err := Open(t.Context(), o); err == nil {
			t.Errorf("%s: no error", name)
		}
	}
}

// A test must not pass because its fault was never injected.
func TestClose_ReportsIneffectiveFaults(t *testing.T) {
	for name, tc := range map[string]struct {
		inject func(*Network)
		want   string // in the error; if empty, there must be none
	}{
		"misspelt split":    {func(n *Network) { n.Split([]string{"n1"}, []string{"n2", "node3"}) }, `unknown host "node3"`},
		"one group":         {func(n *Network) { n.Split([]string{"n1"}) }, "cuts no link"},
		"empty group":       {func(n *Network) { n.Split([]string{"n1", "n2"}, nil) }, "cuts no link"},
		"misspelt cut":      {func(n *Network) { n.Cut("n1", "N2") }, `unknown host "N2"`},
		"misspelt mend":     {func(n *Network) { n.Mend("n1", "N2") }, `unknown host "N2"`},
		"misspelt delay":    {func(n *Network) { n.Slow("N1", "n2", time.Second, 0) }, `unknown host "N1"`},
		"misspelt distance": {func(n *Network) { n.SetDistance("n1", "N2", time.Second) }, `unknown host "N2"`},
		"misspelt reset":    {func(n *Network) { n.Reset("n1", "N2") }, `unknown host "N2"`},
		"spare":             {func(n *Network) { n.Split([]string{"n1"}, []string{"n2"}) }, ""},
		"later host":        {func(n *Network) { n.Cut("app", "n1"); n.Host("app") }, ""},
		"rejoined":          {func(n *Network) { n.Cut("n1", "n2"); n.Split([]string{"n1", "n2"}) }, ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			l := must.Get(Open(t.Context(), Options{Nodes: 1, Replicas: 1, Spares: 1}))(t)
			tc.inject(l.Net)

			err := l.Close()
			if (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
				t.Errorf("%s: Close returned %v, want %q", name, err, tc.want)
			}
			time.Sleep(time.Minute) // let outstanding timers fire
		})
	}
}

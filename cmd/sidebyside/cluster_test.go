package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/hengedb/henge/cmd/internal/loadgen"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// TestMain lets the test binary act as a node.
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == nodeArgument {
		exit(runNode(os.Args[2]))
	}
	os.Exit(m.Run())
}

// hengeBinary builds henge from this source tree.
func hengeBinary(t *testing.T) string {
	t.Helper()
	path, err := (&benchmark{dir: t.TempDir()}).buildHenge(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// runTestRound runs one round for sys and checks that all requests succeed and no files remain.
func runTestRound(t *testing.T, sys system, flags ...string) *benchmark {
	t.Helper()
	o, err := parseFlags(append(flags, "-dir", t.TempDir()))
	if err != nil {
		t.Fatal(err)
	}
	b := &benchmark{options: o, log: io.Discard}
	if err := b.measureSystem(t.Context(), sys, 0); err != nil {
		t.Fatal(err)
	}
	for _, p := range b.points {
		if p.Rate <= 0 || p.Failed > 0 || p.P99 <= 0 {
			t.Errorf("%+v: want requests, and none failed", p)
		}
	}
	if left, err := filepath.Glob(filepath.Join(o.dir, "*")); err != nil || len(left) > 0 {
		t.Errorf("%v is left behind, %v", left, err)
	}
	return b
}

func TestCluster_StartServeStop(t *testing.T) {
	must.SkipUnlessLong(t)
	henge := hengeBinary(t)
	for _, name := range []string{"henge", "linearizable", "etcd", "nats-sync"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel() // the failover measurement mostly waits
			sys, err := findSystem(name)
			if err != nil {
				t.Fatal(err)
			}
			if name == hengeCommand || name == hengeLinearizable {
				sys.path = henge
			}
			b := runTestRound(t, sys, "-seconds", "0.2", "-warm-up", "0", "-keys", "50", "-clients", "2")
			if want := len(sys.accessPaths) * len(loads); len(b.points) != want {
				t.Errorf("%d points, want %d", len(b.points), want)
			}
			if runtime.GOOS == "linux" && len(b.failovers) != 2 {
				t.Errorf("failovers %+v, want one for a frozen and one for a killed node", b.failovers)
			}
		})
	}
}

// Plain HTTP is measured at its capacity and at every multiple of it, and all of these are plotted.
func TestGoodput_PlainHTTP(t *testing.T) {
	must.SkipUnlessLong(t)
	sys := plainHTTPSystem()
	sys.path = hengeBinary(t)
	b := runTestRound(t, sys, "-goodput", "-seconds", "0.5", "-warm-up", "0", "-keys", "50", "-clients", "1")

	series := b.goodputChart().Series
	if len(b.points) != 1 || len(series) != 1 || len(series[0].Points) != 1+len(loadFactors) {
		t.Fatalf("closed loops %+v, series %+v; want one of each, with a point per load", b.points, series)
	}
	for i, factor := range slices.Concat([]float64{1}, loadFactors) {
		if p := series[0].Points[i]; p.X != factor*b.points[0].Rate {
			t.Errorf("point %+v, want an offered load of %g times %g", p, factor, b.points[0].Rate)
		}
	}
}

// Ingested objects can be read, overwritten and listed, and are identical on all replicas.
func TestIngest_EquivalentToPuts(t *testing.T) {
	must.SkipUnlessLong(t)
	sys := hengeSystem(hengeCommand, "Henge")
	sys.path = hengeBinary(t)
	c, err := startCluster(t.Context(), sys, t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := c.stop(); err != nil {
			t.Error(err)
		}
	}()

	l := loadgen.Load{Keys: 2000, Size: 100, Seed: 1}
	if err := fillHenge(t.Context(), c, l, t.Logf); err != nil {
		t.Fatal(err)
	}

	h, err := dialHenge(c.config)
	if err != nil {
		t.Fatal(err)
	}
	defer h.Close() //nolint:errcheck // test cleanup
	keys := &hengeClient{c: h, keys: h.Bucket(bucketName)}

	checkWarmCaches(t, c, keys, l)
	for i := range l.Keys {
		v, err := keys.keys.Get(t.Context(), loadgen.Key(i), request.ReadOptions{})
		if data, one := v.Bytes(); err != nil || !one || i > 0 && len(data) != l.Size {
			t.Fatalf("%s: %+v, %v; want a value of %d bytes", loadgen.Key(i), v, err, l.Size)
		}
	}
	if n, err := keys.List(t.Context(), bucketName); err != nil || n != l.Keys {
		t.Errorf("%d keys are listed, %v; want %d", n, err, l.Keys)
	}

	for p := range ring.Partition(256) {
		v, err := h.Verify(t.Context(), request.VerifyOptions{Partition: p})
		if err != nil || v.Replicas != nodes || len(v.Differing) > 0 {
			t.Fatalf("partition %d: %+v, %v; want %d equal replicas", p, v, err, nodes)
		}
	}
}

// checkWarmCaches checks that overwriting loaded keys needs no disk reads, as in a cluster that received them by puts.
func checkWarmCaches(t *testing.T, c *cluster, keys target, l loadgen.Load) {
	const puts = 200
	for i := range puts {
		must.Do(t, keys.Put(t.Context(), loadgen.Key(i+1), make([]byte, l.Size)))
	}
	for _, addr := range c.config.addrs(clientPort) {
		_, rest, _ := strings.Cut(string(must.Get(fetchMetrics(t.Context(), addr))(t)), "\nhenge_store_reads_total ")
		var reads int
		if _, err := fmt.Sscan(rest, &reads); err != nil || reads > puts/2 {
			t.Errorf("%s: %d disk reads for %d puts, %v; want only a few, by background work", addr, reads, puts, err)
		}
	}
}

package main

import (
	"bytes"
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/cmd/internal/loadgen"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage/causal"
)

func TestParseDatasetSizes_Syntax(t *testing.T) {
	got, err := parseDatasetSizes("10000,2000000x100", 1024)
	if want := []datasetSize{{10_000, 1024}, {2_000_000, 100}}; err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, %v; want %v", got, err, want)
	}
	for _, list := range []string{"", "many", "10x", "10xlarge", "10,,20", "0", "-5", "10x-1"} {
		if got, err := parseDatasetSizes(list, 1024); err == nil {
			t.Errorf("%q is read as %v; want an error", list, got)
		}
	}
}

func TestFormatFigure_Rounding(t *testing.T) {
	for value, want := range map[float64]string{0: "0", 0.01234: "0.0123", 4.449: "4.45", 99.94: "99.9", 99.96: "100", 6888.4: "6,888", 1234567: "1,234,567"} {
		if got := formatFigure(value); got != want {
			t.Errorf("%v is %s, want %s", value, got, want)
		}
	}
	for keys, want := range map[int]string{999: "999", 10_000: "10k", 1_500_000: "1500k", 10_000_000: "10M"} {
		if got := formatSI(keys); got != want {
			t.Errorf("%d is %s, want %s", keys, got, want)
		}
	}
}

// sampleGrowthResults has results for Henge at two sizes and for etcd at one, with the larger one skipped.
func sampleGrowthResults() *benchmark {
	return &benchmark{clients: []int{64}, idleResults: []idleResult{{"Henge, 4,096 partitions", 1.5}}, growthResults: []growthResult{
		{System: "Henge", datasetSize: datasetSize{10_000, 1024}, Figures: map[string]float64{putRate: 7000, startSettled: 1.25}},
		{System: "etcd", datasetSize: datasetSize{10_000, 1024}, Figures: map[string]float64{putRate: 5000}},
		{System: "Henge", datasetSize: datasetSize{10_000_000, 100}, Figures: map[string]float64{putRate: 3500}},
		{System: "etcd", datasetSize: datasetSize{10_000_000, 100}, Note: "skipped\nnot stored"},
	}}
}

func TestGrowthTables_ColumnPerDataset(t *testing.T) {
	text := sampleGrowthResults().growthTables()
	for _, line := range []string{
		"| Henge | 10,000 keys of 1024 bytes | 10,000,000 keys of 100 bytes |",
		"| puts per second | 7,000 | 3,500 |",
		"| " + startSettled + " | 1.25 | |",
		"| puts per second | 5,000 | |",
		"- etcd, 10,000,000 keys of 100 bytes: skipped: not stored",
		"- Henge, 4,096 partitions: 1.5 % of a core",
	} {
		if !strings.Contains(text, line+"\n") {
			t.Errorf("the tables lack %q:\n%s", line, text)
		}
	}
	if strings.Count(text, startSettled) != 1 || strings.Contains(text, replaceTime) {
		t.Errorf("a table has a row without a figure:\n%s", text)
	}
}

func TestGrowthChart_BarPerDataset(t *testing.T) {
	picture, err := sampleGrowthResults().growthChart()
	if err != nil || !bytes.Contains(picture, []byte(">Henge, 10M<")) || bytes.Contains(picture, []byte("etcd, 10M")) {
		t.Errorf("%v; want a bar for Henge with 10M keys, and none for etcd:\n%s", err, picture)
	}
}

func TestFillInBatches_EachKeyOnce(t *testing.T) {
	const keys = 10*batchKeys + 1
	seen := make(chan int, 2*keys)
	err := fillInBatches(t.Context(), loadgen.Load{Keys: keys, Size: 3}, func(_ context.Context, from, to int, v *valueSource) error {
		for i := from; i < to; i++ {
			seen <- i
		}
		if len(v.next()) != 3 {
			t.Error("value has the wrong size")
		}
		return nil
	})
	close(seen)
	var all []int
	for i := range seen {
		all = append(all, i)
	}
	slices.Sort(all)
	if err != nil || len(all) != keys || all[0] != 0 || all[keys-1] != keys-1 {
		t.Errorf("%d keys, %v; want each of %d once", len(all), err, keys)
	}
}

func TestIngest_KeyOrder(t *testing.T) {
	const keys = 3000
	order := inRingOrder(keys)
	sorted := slices.IsSortedFunc(order, func(a, b int) int { return bytes.Compare(objectKey(loadgen.Key(a)), objectKey(loadgen.Key(b))) })
	if slices.Sort(order); !sorted || len(order) != keys-1 || order[0] != 1 || order[keys-2] != keys-1 {
		t.Errorf("%d keys, in order: %v; want all of %d but the first", len(order), sorted, keys)
	}
}

func TestIngest_OneActorPerPartition(t *testing.T) {
	first := (*causal.Object)(nil).Put(causal.Write{
		Dot: causal.Dot{Actor: 7, Counter: 3}, Stamp: 9, Op: causal.OpID{1}, Policy: causal.LWW, Generation: 5, ContentType: "text/plain", Value: []byte("first"),
	})
	p := newObjectEncoder(first, newValueSource(loadgen.Load{Size: 100}, 0))
	partitions, dots := make(map[causal.Actor]ring.Partition), make(map[causal.Dot]bool)
	for _, i := range inRingOrder(3000) {
		key := loadgen.Key(i)
		o, err := causal.Decode(bytes.Clone(p.encodeNext(objectKey(key))))
		if err != nil {
			t.Fatal(err)
		}
		s := o.Siblings[0]
		if o.Policy != first.Policy || o.Generation != first.Generation || s.ContentType != "text/plain" || s.Size != 100 || s.Op == (causal.OpID{}) {
			t.Fatalf("%+v; want an object like that of the first put", o)
		}
		at := ring.PositionOf(bucketName, key).Partition(256)
		if in, seen := partitions[s.Dot.Actor]; seen && in != at || dots[s.Dot] {
			t.Fatalf("%v is in partition %d; its actor has written in %d", s.Dot, at, in)
		}
		partitions[s.Dot.Actor], dots[s.Dot] = at, true
	}
	if len(partitions) != 256 {
		t.Errorf("%d actors, want 256", len(partitions))
	}
}

func TestCheckForecast_Deadline(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	for name, c := range map[string]struct {
		took time.Duration
		all  float64
		late bool
	}{
		"misses the deadline":  {20 * time.Minute, 5, true},
		"meets the deadline":   {20 * time.Minute, 3, false},
		"too early to predict": {time.Second, 1e6, false},
	} {
		if err := checkForecast(ctx, time.Now().Add(-c.took), c.all); (err != nil) != c.late {
			t.Errorf("%s: %v", name, err)
		}
	}
}

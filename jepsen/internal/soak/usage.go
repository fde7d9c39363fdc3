package soak

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"time"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage/clock"
)

// gauge describes a resource whose usage must be bounded.
type gauge struct {
	Name   string
	unit   string
	metric string
	scale  float64 // divisor that converts the metric's value to the unit
	slack  float64 // growth that does not count as a leak, in the unit
}

// No node exports these metrics, so the run measures them itself.
const (
	pinsMetric    = "pins"
	contextMetric = "context_bytes"
	backupMetric  = "backup_bytes"
)

// gauges lists what a run measures. Each slack covers normal fluctuation; for example, a node keeps a few hundred idle
// goroutines after a burst.
var gauges = []gauge{
	{"memory", "MiB", "process_resident_memory_bytes", 1 << 20, 16},
	{"heap", "MiB", "go_memstats_heap_alloc_bytes", 1 << 20, 16},
	{"disk", "MiB", "henge_store_disk_bytes", 1 << 20, 32},
	{"open files", "", "process_open_fds", 1, 60},
	{"goroutines", "", "go_goroutines", 1, 200},
	{"tombstones", "keys", "henge_deleted_keys", 1, 100},
	{"pins", "per 100 keys", pinsMetric, 0.01, 25},
	{"contexts", "bytes", contextMetric, 1, 16},
	{"backups", "MiB", backupMetric, 1 << 20, 16},
}

// MaxGrowth is the fraction by which usage in the last quarter may exceed that in the second, in addition to the slack.
// The first quarter is warm-up.
const MaxGrowth = 0.10

// sampledKeys is the number of keys per bucket from which a sample estimates the pins and the size of contexts.
const sampledKeys = 12

// Series holds the samples of one resource from one source, by quarter of the run.
type Series struct {
	gauge
	source   string
	quarters [4][]float64
}

// Median returns the median usage in a quarter, from 0 to 3, or 0 if that has no samples.
func (s *Series) Median(quarter int) float64 {
	sorted := slices.Sorted(slices.Values(s.quarters[quarter]))
	if len(sorted) == 0 {
		return 0
	}
	return sorted[len(sorted)/2]
}

// IsFlat reports whether usage grew by no more than the tolerance between the second and last quarters. It returns false
// if either has no samples.
func (s *Series) IsFlat() bool {
	return len(s.quarters[1]) > 0 && len(s.quarters[3]) > 0 && s.Median(3) <= s.Median(1)*(1+MaxGrowth)+s.slack
}

// String formats the medians as a row of a table.
func (s *Series) String() string {
	return fmt.Sprintf("%-10s  %-7s %8.1f %8.1f %8.1f %8.1f  %-12s  (slack %v)",
		s.Name, s.source, s.Median(0), s.Median(1), s.Median(2), s.Median(3), s.unit, s.slack)
}

// sampleUsage measures the resource usage until the run's time has elapsed.
func (r *run) sampleUsage(ctx context.Context) ([]*Series, error) {
	series := make(map[string]*Series)
	began := time.Now()

	for quarter := -1; quarter < 3 || time.Since(began) < r.Length; {
		// The quarter advances by at most one per sample, so that each has samples on a slow host too.
		elapsed := time.Since(began)
		quarter = min(int(4*elapsed/r.Length), quarter+1, 3)

		metrics, err := r.Sample(ctx, elapsed)
		if err != nil {
			return nil, err
		}
		metrics["cluster"], err = r.measureData(ctx)
		r.recordFailure(err)
		addSample(series, quarter, metrics)

		if err := clock.Sleep(ctx, clock.System{}, r.Length/sampleCount); err != nil {
			return nil, err
		}
	}

	var sorted []*Series
	for _, id := range slices.Sorted(maps.Keys(series)) {
		sorted = append(sorted, series[id])
	}
	return sorted, nil
}

func addSample(series map[string]*Series, quarter int, metrics Metrics) {
	for source, values := range metrics {
		for _, g := range gauges {
			value, ok := values[g.metric]
			if !ok {
				continue
			}

			id := g.Name + " " + source
			if series[id] == nil {
				series[id] = &Series{gauge: g, source: source}
			}
			series[id].quarters[quarter] = append(series[id].quarters[quarter], value/g.scale)
		}
	}
}

// measureData returns the size of the backups, and the mean pins and context size of the keys that are never deleted.
func (r *run) measureData(ctx context.Context) (map[string]float64, error) {
	var pins, contextBytes int
	for _, w := range r.writers {
		for range sampledKeys {
			key := keyName(2*rand.IntN(r.Keys/2), 0)
			value, getErr := w.bucket.Get(ctx, key, request.ReadOptions{})
			explanation, explainErr := r.Client.Explain(ctx, w.name, key)
			if err := errors.Join(getErr, explainErr); err != nil {
				return nil, fmt.Errorf("sample %s in %s: %w", key, w.name, err)
			}

			contextBytes += len(value.Context)
			pins += slices.MaxFunc(explanation.Replicas, func(a, b request.ReplicaState) int { return a.Pins - b.Pins }).Pins
		}
	}

	backupBytes, err := directorySize(r.BackupDir)
	keys := float64(sampledKeys * len(r.writers))
	return map[string]float64{pinsMetric: float64(pins) / keys, contextMetric: float64(contextBytes) / keys, backupMetric: float64(backupBytes)}, err
}

func directorySize(dir string) (size int64, err error) {
	err = filepath.Walk(dir, func(_ string, info fs.FileInfo, err error) error {
		if errors.Is(err, fs.ErrNotExist) { // a running backup has renamed or pruned the file
			return nil
		}
		if err == nil {
			size += info.Size()
		}
		return err
	})
	return size, err
}

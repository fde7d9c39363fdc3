package metrics

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/hengedb/henge/internal/node/logqueue"
	"github.com/hengedb/henge/internal/node/security"
	"github.com/hengedb/henge/replication"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// Components are the parts of a node whose counters a scrape reads.
type Components struct {
	Context     context.Context // canceled when the node closes
	Store       *storage.Store
	Member      *replication.Member
	Coordinator *replication.Coordinator
	Security    *security.Manager
	Logs        *logqueue.Handler
	Calls       *Calls
}

// collect emits all metrics. Most get their name and help text from struct tags in the component that owns them.
func (c *Components) collect(out chan<- prometheus.Metric) {
	coord := c.Coordinator
	status := coord.Operator.Status(c.Context)
	for _, stats := range []any{
		c.nodeMetrics(status), &coord.Counters, coord.Gate.Admission(), c.Member.RPC.Counters(),
		coord.Work.Governor.Stats(), coord.Work.Handoff.Stats(), coord.Work.Transfer.Stats(), coord.Work.GC.Report(),
		coord.Work.Quarantine.Stats(), coord.Work.AntiEntropy.Stats(), coord.Work.BucketPurge.Stats(), coord.Work.TableRepair.Stats(),
		coord.Feed.Stats(), c.Store.Counters, c.Store.Space.State(), coord.Operator.DiskStats(),
	} {
		emitTagged(out, stats)
	}

	c.Calls.seconds.Collect(out)
	c.Calls.failures.Collect(out)
	c.collectMembers(out)
	collectWarnings(out, status)
	collectUnsupportedCommands(out, status)
	c.collectPhases(out)
	c.collectGovernor(out)
	c.collectWorkers(out)
	c.collectFeeds(out)
	c.collectBuckets(out)
	c.collectStore(out)
}

// nodeMetrics holds the metrics that do not belong to a single component.
type nodeMetrics struct {
	Ready                 bool          `metric:"ready" help:"1 if the node serves requests."`
	StateVersion          uint64        `metric:"document_version" help:"Version of the cluster state on this node."`
	Alarm                 bool          `metric:"alarm" help:"1 if operator action is required; see henge status."`
	Exposed               bool          `metric:"exposed" help:"1 if unauthenticated clients can access the node; see henge status."`
	Certificate           float64       `metric:"certificate_expiry_seconds" help:"Seconds until the client-facing TLS certificate expires. Certificates derived from the secret are reissued daily."`
	ClockAhead            time.Duration `metric:"clock_ahead_seconds" help:"Offset of this node's clock from the median of all nodes' clocks, in seconds."`
	Hints                 int64         `metric:"hints" help:"Hints stored on this node for hinted handoff."`
	OldestHint            time.Duration `metric:"hint_oldest_seconds" help:"Age of the oldest hint on this node."`
	QuarantinedPartitions int           `metric:"fenced_partitions" help:"Partitions on this node that are quarantined because its disk was rolled back."`
	QuarantinedObjects    float64       `metric:"set_aside_objects" help:"Quarantined objects and hints, kept for salvage until an operator discards them."`
	OldestDirty           time.Duration `metric:"exchange_dirty_oldest_seconds" help:"Age of the oldest segment in which a replica is known to have missed writes."`
	UnknownTrees          int           `metric:"exchange_trees_unknown" help:"Partitions on this node whose Merkle tree is not built yet."`
	LogDropped            uint64        `metric:"log_dropped_total" help:"Log lines dropped because the log destination was slow or failing."`
	StoreFailed           bool          `metric:"store_failed" help:"1 if the disk failed and the process must be restarted."`
	Timeout               time.Duration `metric:"request_timeout_seconds" help:"The cluster's default request timeout."`
	Crashes               int           `metric:"recent_crashes" help:"Starts after an unclean shutdown in the last 15 minutes."`
	Overloaded            bool          `metric:"overloaded" help:"1 if the node has queued or rejected client requests for most of the last 20 seconds."`
	LastBackup            float64       `metric:"last_backup_timestamp_seconds" help:"Unix time at which the last complete backup began, or 0 if none is recorded."`
}

func (c *Components) nodeMetrics(s request.Status) nodeMetrics {
	trees := c.Store.Trees.Stats()
	timeout := request.DefaultTimeout
	if state := c.Member.ClusterState(); state != nil {
		timeout = cmp.Or(time.Duration(state.Settings.TimeoutMillis)*time.Millisecond, timeout)
	}

	return nodeMetrics{
		Ready:                 s.Ready,
		StateVersion:          c.Member.StateVersion(),
		Alarm:                 c.Coordinator.Operator.NeedsAttention(s),
		Exposed:               c.Security.ExposureReason() != "",
		Certificate:           c.Security.CertificateSeconds(),
		ClockAhead:            c.Coordinator.Skew.Ahead(),
		Hints:                 s.Hints.Count,
		OldestHint:            s.Hints.Oldest,
		QuarantinedPartitions: len(c.Store.Epochs.Quarantined()),
		QuarantinedObjects:    c.quarantinedObjects(),
		OldestDirty:           s.Dirty.Oldest,
		UnknownTrees:          trees.Held - trees.Known,
		LogDropped:            c.Logs.Dropped(),
		StoreFailed:           c.Store.Fault.Err() != nil,
		Timeout:               timeout,
		Crashes:               s.Crashes,
		Overloaded:            s.Overload != nil,
		LastBackup:            lastBackupSeconds(s),
	}
}

// lastBackupSeconds returns NaN until the node has a current cluster state, so that no alert reports backups as missing.
func lastBackupSeconds(s request.Status) float64 {
	if s.Level < ring.MinLevel {
		return math.NaN()
	}
	return float64(max(0, s.LastBackup.Unix()))
}

// emitTagged emits every field of a struct that has metric and help tags. Names ending in _total are counters, and all
// others are gauges. NaN means unknown, and omits the metric.
func emitTagged(out chan<- prometheus.Metric, stats any) {
	from := reflect.Indirect(reflect.ValueOf(stats))
	for i := range from.NumField() {
		tag := from.Type().Field(i).Tag
		name, ok := tag.Lookup("metric")
		if !ok {
			continue
		}
		kind := prometheus.GaugeValue
		if strings.HasSuffix(name, "_total") {
			kind = prometheus.CounterValue
		}
		if value := metricValue(from.Field(i)); !math.IsNaN(value) {
			out <- prometheus.MustNewConstMetric(prometheus.NewDesc("henge_"+name, tag.Get("help"), nil, nil), kind, value)
		}
	}
}

// metricValue converts a field to a sample value. Durations become seconds.
func metricValue(v reflect.Value) float64 {
	if v.CanAddr() {
		if count, ok := reflect.TypeAssert[*atomic.Int64](v.Addr()); ok {
			return float64(count.Load())
		}
	}
	switch {
	case v.Type() == reflect.TypeFor[time.Duration]():
		return time.Duration(v.Int()).Seconds()
	case v.Kind() == reflect.Bool:
		return boolToFloat(v.Bool())
	case v.CanInt():
		return float64(v.Int())
	case v.CanUint():
		return float64(v.Uint())
	}
	return v.Float()
}

// collectGovernor emits the metrics of the governor, which throttles the node's background work.
func (c *Components) collectGovernor(out chan<- prometheus.Metric) {
	send := func(kind prometheus.ValueType, name, help, label, labelValue string, value float64) {
		desc := prometheus.NewDesc("henge_governor_"+name, help, []string{label}, nil)
		out <- prometheus.MustNewConstMetric(desc, kind, value, labelValue)
	}
	count := prometheus.CounterValue
	gauge := prometheus.GaugeValue
	s := c.Coordinator.Operator.GovernorStatus()
	for _, r := range s.Requests {
		send(gauge, "normal_seconds", "Baseline 99th percentile latency of client requests, by verb.", "verb", r.Verb, r.Normal.Seconds())
		send(gauge, "recent_seconds", "Recent 99th percentile latency of client requests, by verb.", "verb", r.Verb, r.Recent.Seconds())
	}
	for _, class := range s.Classes {
		send(count, "bytes_total", "Bytes transferred by background work, by class.", "class", class.Class, float64(class.Bytes))
		send(count, "waits_total", "Number of times background work was throttled, by class.", "class", class.Class, float64(class.Waits))
		send(gauge, "paused", "1 if this class of background work is paused.", "class", class.Class, boolToFloat(class.Paused))
	}
}

func (c *Components) collectWorkers(out chan<- prometheus.Metric) {
	desc := prometheus.NewDesc("henge_work_failing", "1 if this background worker is failing and being retried.", []string{"work"}, nil)
	for _, w := range c.Coordinator.Work.Workers.States() {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, boolToFloat(w.Error != ""), w.Name)
	}
}

// collectPhases emits the number of partitions in each phase of a layout change (rebalance). Partitions that are not
// moving count as "steady".
func (c *Components) collectPhases(out chan<- prometheus.Metric) {
	desc := prometheus.NewDesc("henge_change_partitions", "Partitions in each phase of a layout change; steady partitions are not moving.", []string{"phase"}, nil)
	state := c.Member.ClusterState()
	if state == nil {
		return
	}
	counts := make(map[ring.Phase]int)
	for _, e := range state.Layout {
		counts[e.Phase]++
	}
	for _, phase := range request.Phases() {
		name := cmp.Or(string(phase), "steady")
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(counts[phase]), name)
	}
}

// collectMembers emits each member's reachability and the number of hints stored for it.
func (c *Components) collectMembers(out chan<- prometheus.Metric) {
	up := prometheus.NewDesc("henge_member_up", "1 if this node can reach the member.", []string{"id", "name"}, nil)
	hints := prometheus.NewDesc("henge_hints_owed", "Hints stored on this node for the member.", []string{"id", "name"}, nil)
	state := c.Member.ClusterState()
	if state == nil {
		return
	}
	stats := c.Store.Hints.Stats()
	for _, m := range state.Members {
		labels := []string{m.ID.String(), m.Name}
		out <- prometheus.MustNewConstMetric(up, prometheus.GaugeValue, boolToFloat(c.Coordinator.Health.Up(m.ID)), labels...)
		out <- prometheus.MustNewConstMetric(hints, prometheus.GaugeValue, float64(stats.ByTarget[m.ID]), labels...)
	}
}

// collectWarnings emits the measurements of the few members that this node pings, and the tokens that expire soon.
func collectWarnings(out chan<- prometheus.Metric, s request.Status) {
	slow := prometheus.NewDesc("henge_member_slow", "1 if the member often responds late. Each node reports on up to four members.", []string{"id", "name"}, nil)
	roundTrip := prometheus.NewDesc("henge_member_round_trip_seconds", "Shortest recent round trip to the member. Each node reports on up to four members.", []string{"id", "name"}, nil)
	for _, m := range s.Members {
		if i := slices.IndexFunc(s.Links, func(l request.Link) bool { return l.Node == m.ID }); i >= 0 {
			out <- prometheus.MustNewConstMetric(slow, prometheus.GaugeValue, boolToFloat(s.Links[i].Slow > 0), m.ID.String(), m.Name)
			out <- prometheus.MustNewConstMetric(roundTrip, prometheus.GaugeValue, s.Links[i].RoundTrip.Seconds(), m.ID.String(), m.Name)
		}
	}
	expiry := prometheus.NewDesc("henge_token_expiry_timestamp_seconds", "Unix time at which a token expires, for those that expire within two weeks.", []string{"name"}, nil)
	for _, e := range s.Expiring {
		if e.Kind == request.ExpiryToken {
			out <- prometheus.MustNewConstMetric(expiry, prometheus.GaugeValue, float64(e.At.Unix()), e.Name)
		}
	}
}

// collectUnsupportedCommands emits a gauge, because rate() would miss the first increment of a counter that appears
// with it.
func collectUnsupportedCommands(out chan<- prometheus.Metric, s request.Status) {
	desc := prometheus.NewDesc("henge_redis_unsupported_commands", "Unsupported Redis commands received. A series ends an hour after the last one.", []string{"bucket", "command"}, nil)
	for _, u := range s.UnsupportedCommands {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, float64(u.Count), u.Bucket, u.Command)
	}
}

func (c *Components) collectFeeds(out chan<- prometheus.Metric) {
	desc := prometheus.NewDesc("henge_feed_lag_seconds", "Lag of the bucket's change feed consumers behind the reachable nodes, in seconds.", []string{"bucket"}, nil)
	for bucket, lag := range c.Coordinator.Feed.Lags() {
		out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, lag.Seconds(), bucket)
	}
}

// maxBucketSeries bounds the series of each per-bucket metric, because a cluster can have 10,000 buckets.
const maxBucketSeries = 100

// collectBuckets emits each per-bucket metric for the buckets in which it is highest.
func (c *Components) collectBuckets(out chan<- prometheus.Metric) {
	usage := c.Coordinator.Operator.LocalUsage()
	type bucket = request.BucketUsage
	emit := func(kind prometheus.ValueType, name, help string, value func(bucket) float64) {
		desc := prometheus.NewDesc("henge_bucket_"+name, fmt.Sprintf("%s Only the %d highest buckets.", help, maxBucketSeries), []string{"bucket"}, nil)

		// A ratio is not finite for a bucket without a quota.
		top := slices.DeleteFunc(slices.Clone(usage.Buckets), func(b bucket) bool { return math.IsNaN(value(b)) || math.IsInf(value(b), 0) })
		slices.SortStableFunc(top, func(a, b bucket) int { return cmp.Compare(value(b), value(a)) })
		for _, b := range top[:min(len(top), maxBucketSeries)] {
			out <- prometheus.MustNewConstMetric(desc, kind, value(b), b.Name)
		}
	}

	count := prometheus.CounterValue
	gauge := prometheus.GaugeValue
	emit(gauge, "keys", "Keys with a value in the partitions that this node serves and has counted.", func(b bucket) float64 { return float64(b.Keys) })
	emit(gauge, "bytes", "Uncompressed size of those keys with their values and metadata.", func(b bucket) float64 { return float64(b.Bytes) })
	emit(count, "requests_total", "Reads and writes that clients sent to this node.", func(b bucket) float64 { return float64(b.Requests) })
	emit(count, "errors_total", "Failed requests, except missing keys and failed preconditions.", func(b bucket) float64 { return float64(b.Errors) })
	emit(gauge, "quota_used_ratio", "Estimated size of the whole bucket, divided by its quota.", func(b bucket) float64 { return float64(b.Bytes) / usage.Coverage / float64(b.QuotaBytes) })
}

// storeStatsTimeout limits how long a scrape waits for storage statistics.
const storeStatsTimeout = time.Second

// collectStore emits storage engine metrics. They are omitted if the store has failed or its disk is stalled.
func (c *Components) collectStore(out chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(c.Context, storeStatsTimeout)
	defer cancel()
	s, err := c.Store.Stats(ctx)
	if err != nil {
		return
	}
	emitTagged(out, s)
	out <- walSyncHistogram(s.LogSync)
}

func walSyncHistogram(l storage.SyncLatencies) prometheus.Metric {
	buckets := map[float64]uint64{}
	below := uint64(0)
	for i, n := range l.Counts[:len(l.Counts)-1] {
		below += n
		buckets[l.UpperBound(i).Seconds()] = below
	}
	desc := prometheus.NewDesc("henge_store_log_sync_seconds", "Latency of WAL fsyncs.", nil, nil)
	return prometheus.MustNewConstHistogram(desc, l.Count(), l.Sum.Seconds(), buckets)
}

func boolToFloat(yes bool) float64 {
	if yes {
		return 1
	}
	return 0
}

// quarantinedObjects returns the number of objects and hints that the store has taken out of service, or NaN if the
// store has failed.
func (c *Components) quarantinedObjects() float64 {
	sets, err := c.Store.Quarantine.List()
	if err != nil {
		return math.NaN()
	}
	kept := int64(0)
	for _, set := range sets {
		kept += set.Objects + set.Hints
	}
	return float64(kept)
}

// Package metrics exports a node's Prometheus metrics. It reads the counters that the node's components already
// maintain, and measures the calls of an embedding program.
package metrics

import (
	"fmt"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
)

// Options says where an Exporter registers its metrics.
type Options struct {
	Registry          *prometheus.Registry
	IsDefaultRegistry bool                  // the program did not choose Registry, so another may replace it
	Registerer        prometheus.Registerer // if not nil, the registry is itself registered here
}

// Exporter is the registration of one node's metrics.
type Exporter struct {
	registry   *prometheus.Registry
	registerer prometheus.Registerer // nil unless registry is registered there
	openGauge  prometheus.Gauge
	collector  *collector
}

// Register adds a node's metrics to its registry. The henge_open gauge reserves the registry for one node at a time,
// because duplicate metric names from a second node would make every scrape fail.
func Register(o Options) (*Exporter, error) {
	e := &Exporter{registry: o.Registry, collector: &collector{}}
	e.openGauge = prometheus.NewGauge(prometheus.GaugeOpts{Name: "henge_open", Help: "1 while the node is open."})
	e.openGauge.Set(1)

	err := e.registry.Register(e.openGauge)
	if err != nil && o.IsDefaultRegistry {
		// Another node that was opened with the same options already uses the default registry.
		e.registry = prometheus.NewRegistry()
		err = e.registry.Register(e.openGauge)
	}
	if err != nil {
		return nil, fmt.Errorf("the Registry is in use by another open node; give each node its own: %w", err)
	}

	if err := e.registry.Register(e.collector); err != nil {
		e.Unregister()
		return nil, err
	}

	if o.Registerer != nil {
		if err := o.Registerer.Register(e.registry); err != nil {
			e.Unregister() // e.registerer is still nil, so the other node's metrics stay
			return nil, fmt.Errorf("the Registerer is in use by another open node; give each node its own labels with prometheus.WrapRegistererWith: %w", err)
		}
		e.registerer = o.Registerer
	}
	return e, nil
}

// Registry returns the registry that holds the metrics.
func (e *Exporter) Registry() *prometheus.Registry { return e.registry }

// Start makes scrapes report the metrics of c, whose fields must all be set.
func (e *Exporter) Start(c Components) { e.collector.components.Store(&c) }

// Unregister frees the registry for another node.
func (e *Exporter) Unregister() {
	e.collector.components.Store(nil)
	if e.registerer != nil {
		e.registerer.Unregister(e.registry)
	}
	e.registry.Unregister(e.openGauge)
}

// collector is an unchecked Prometheus collector, which a registry cannot unregister, so Exporter.Unregister clears
// components instead: the collector then reports nothing and does not keep the node alive.
type collector struct{ components atomic.Pointer[Components] }

// Describe sends no descriptors, because the set of metrics changes with cluster membership.
func (*collector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	if components := c.components.Load(); components != nil {
		components.collect(out)
	}
}

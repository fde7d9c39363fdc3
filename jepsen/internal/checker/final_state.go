package checker

import (
	"fmt"
	"math"
	"strings"
)

// Dump is the state of one key on one replica at the end of a run.
type Dump struct {
	Bucket string
	Key    string
	Node   string
	// State is a canonical encoding of the replica's object: equal strings imply equal siblings, dots, version vector
	// and operation IDs. It is empty if the replica does not store the key.
	State string
	// Entries is the size of the version vector, and Actors is the number of distinct actors among the siblings. Twin
	// is set if one of the siblings may be a duplicate: a write that was applied twice, under two dots, after a
	// coordinator failover.
	Entries, Actors int
	Twin            bool
	// ValueBytes is the total size of the siblings' values.
	ValueBytes int
	// IsLinearizable is set if the key's bucket is. Pins is the number of retried writes that the replica records.
	IsLinearizable bool
	Pins           int
	// Err is set if the replica could not be queried. Such a dump is not compared.
	Err string
}

// HintBacklog is the number of undelivered hints on one node at the end of a run.
type HintBacklog struct {
	Node  string
	Hints int64
}

// Converged checks that all replicas of each key are identical and that no hints are pending. The verdict is Unknown if
// a replica could not be queried or dumps is empty.
func Converged(dumps []Dump, backlogs []HintBacklog) Result {
	r := newResult("converged")
	byKey := make(map[keyName][]Dump)
	var order []keyName
	for _, d := range dumps {
		k := keyName{d.Bucket, d.Key}
		if byKey[k] == nil {
			order = append(order, k)
		}
		byKey[k] = append(byKey[k], d)
		if d.Err != "" {
			r.markUnknown("%s did not return its state for %s/%s: %s", d.Node, d.Bucket, d.Key, d.Err)
		}
	}
	for _, k := range order {
		r.Stats["keys"]++
		replicas := byKey[k]
		for _, d := range replicas {
			if d.Err == "" && replicas[0].Err == "" && d.State != replicas[0].State {
				r.addAnomaly(k, nil, "replicas differ: %s", describeReplicas(replicas))
				break
			}
		}
	}
	for _, d := range backlogs {
		if d.Hints > 0 {
			r.addAnomaly(keyName{}, nil, "%s still has %d pending hints", d.Node, d.Hints)
		}
	}
	if len(order) == 0 {
		r.markUnknown("no replica was queried")
	}
	return r
}

func describeReplicas(replicas []Dump) string {
	parts := make([]string, len(replicas))
	for i, d := range replicas {
		parts[i] = fmt.Sprintf("%s has %q", d.Node, d.State)
	}
	return strings.Join(parts, ", ")
}

// Work is the background work still pending on one node after the cluster has been idle for a long time.
type Work struct {
	Node    string
	Hints   int64
	Dirty   int // hash ranges recorded as needing repair because a replica missed a write
	Deleted int // deleted or expired keys that have not been garbage-collected
	Wide    int // keys whose version vector has not been pruned
	Fenced  int // partitions that are quarantined until they are rebuilt from other replicas
	// Why lists the reasons that the node reports for its pending background work, if any.
	Why []string
}

// Done reports whether no work is pending.
func (w Work) Done() bool { return w.Hints == 0 && w.Dirty+w.Deleted+w.Wide+w.Fenced == 0 }

// String formats the counts on one line.
func (w Work) String() string {
	return fmt.Sprintf("%s: %d hints, %d dirty segments, %d deleted keys, %d unpruned version vectors, %d quarantined partitions %q",
		w.Node, w.Hints, w.Dirty, w.Deleted, w.Wide, w.Fenced, w.Why)
}

// WorkCounters is a snapshot of one node's counters of background activity, such as repairs, transfers and garbage
// collection.
type WorkCounters struct {
	Node  string
	Count map[string]float64
}

// Quiescent checks that an idle cluster becomes quiescent: no node has pending background work, and no counter of background
// activity differs between the two given snapshots. The verdict is Unknown if a snapshot is missing.
func Quiescent(left []Work, before, after []WorkCounters) Result {
	r := newResult("rest")
	for _, w := range left {
		r.Stats["nodes"]++
		if !w.Done() {
			r.addAnomaly(keyName{}, nil, "work is still pending on %v", w)
		}
	}
	for i, b := range before {
		if i >= len(after) || after[i].Node != b.Node {
			r.markUnknown("%s is missing from the second snapshot", b.Node)
			continue
		}
		for counter, n := range b.Count {
			if delta := after[i].Count[counter] - n; delta != 0 {
				r.addAnomaly(keyName{}, nil, "%s should be quiescent, but counted %v more of %s", b.Node, delta, counter)
			}
		}
	}
	if len(left) == 0 || len(before) == 0 {
		r.markUnknown("no node was inspected")
	}
	return r
}

// A value may keep one obsolete actor for each valueBytesPerActor of its size, up to maxDeferredActors.
const (
	valueBytesPerActor = 48
	maxDeferredActors  = 15
)

// Pruned checks that garbage collection has pruned the version vectors of a quiescent cluster to the actors of their
// siblings. A key with a write that was applied twice after a coordinator failover is exempt and only counted, because
// its version vector must keep both dots. So is a value that is too large to be rewritten for its few obsolete actors,
// unless it is linearizable or has pins, because pruning then drops more than actors.
func Pruned(dumps []Dump) Result {
	r := newResult("narrow")
	for _, d := range dumps {
		r.Stats["copies"]++
		mayDefer := !d.IsLinearizable && d.Pins == 0
		switch obsolete := d.Entries - d.Actors; {
		case obsolete <= 0:
		case mayDefer && obsolete <= maxDeferredActors && obsolete*valueBytesPerActor < d.ValueBytes:
			r.Stats["large values"]++
		case d.Twin:
			r.Stats["twins"]++
		default:
			r.addAnomaly(keyName{d.Bucket, d.Key}, nil, "version vector on %s has %d entries for %d actors: %s", d.Node, d.Entries, d.Actors, d.State)
		}
	}
	if len(dumps) == 0 {
		r.markUnknown("no replica was queried")
	}
	return r
}

// Gauge is one node's usage of a resource, such as goroutines or open files, measured before a run and again once the
// cluster is idle.
type Gauge struct {
	Node string
	Name string
	// Before and After are NaN if the measurement failed.
	Before, After float64
	// Slack is the growth from Before to After that does not count as a leak, to allow for pools and caches.
	Slack float64
}

// Baseline detects resource leaks: gauges that do not return to their level before the run. The verdict is Unknown if
// gauges is empty or a measurement failed.
func Baseline(gauges []Gauge) Result {
	r := newResult("baseline")
	for _, g := range gauges {
		switch growth := g.After - g.Before; {
		case math.IsNaN(growth):
			r.markUnknown("%s on %s could not be measured", g.Name, g.Node)
		case growth > g.Slack:
			r.Stats["gauges"]++
			r.addAnomaly(keyName{}, nil, "%s has %v %s after the run, up from %v; the allowed growth is %v", g.Node, g.After, g.Name, g.Before, g.Slack)
		default:
			r.Stats["gauges"]++
		}
	}
	if len(gauges) == 0 {
		r.markUnknown("no gauges were measured")
	}
	return r
}

package model

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/jepsen/internal/checker"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/internal/history"
	"github.com/hengedb/henge/replication/request"
)

// In each history, the value x is renewed during a network partition, and the update y copies its old expiry. Only a
// concurrent put or a freed value excuses that y ends without the renewal.
func TestRenewals_UndoneByUpdate(t *testing.T) {
	const soon, late = 105 * time.Second, 5 * time.Hour
	put := func(at float64, id string, expires time.Duration) Operation {
		return Operation{F: history.Put, ID: id, IsBlind: true, ExpiresAt: expires, Began: seconds(at)}
	}
	update := func(at float64, id, replaced string, expires time.Duration) Operation {
		o := put(at, id, expires)
		o.IsBlind, o.IsConditional, o.KeepsExpiry, o.Seen = false, true, true, []Version{{ID: replaced}}
		return o
	}
	final := func(shown ...Version) Operation {
		return Operation{F: history.Get, Feature: FinalRead, IsFinal: true, Began: time.Hour, Shown: shown}
	}
	unknown := func(o Operation) Operation {
		o.Outcome = history.Info
		return o
	}

	strict := Operation{F: history.Renew, ID: "r", TTL: LongTTL, Began: seconds(100)}
	sloppyOn := func(role request.Role) Operation {
		o := strict
		o.Quorums.Strict = henge.Off
		o.Replicas = []henge.ReplicaResult{{Name: "n1", Role: role, Result: request.ResultOK}, {Name: "n4", Role: request.Fallback, Result: request.ResultOK}}
		return o
	}
	sloppy, hinted := sloppyOn(request.Primary), sloppyOn(request.Fallback)

	x, y, undone := put(50, "x", late), update(102, "y", "x", late), final(Version{ID: "y", Expires: late})
	shortX, shortY := put(50, "x", soon), update(102, "y", "x", soon)
	retriedX := x
	retriedX.Attempts = 2
	rival := unknown(put(101, "p", Never))
	rejected := rival
	rejected.Outcome = history.Fail
	deletion := unknown(Operation{F: history.Delete, ID: "d", IsBlind: true, Began: seconds(101)})

	for name, tc := range map[string]struct {
		ops       []Operation
		fault     string // in addition to the partition
		invalid   string // the checker that must report an anomaly; if empty, none may
		isExcused bool
	}{
		"kept":                   {ops: []Operation{x, sloppy, y, final(Version{ID: "y", Expires: sloppy.Began + LongTTL})}},
		"strict renewal":         {ops: []Operation{x, strict, y, undone}, invalid: "expiry"},
		"sloppy renewal":         {ops: []Operation{x, sloppy, y, undone}, invalid: "expiry"},
		"renewal on fallbacks":   {ops: []Operation{x, hinted, y, undone}, invalid: "expiry"},
		"unknown renewal":        {ops: []Operation{x, unknown(sloppy), y, undone}},
		"unknown update":         {ops: []Operation{x, sloppy, unknown(y), undone}, invalid: "expiry"},
		"second update":          {ops: []Operation{x, sloppy, update(101, "w", "x", late), update(102, "y", "w", late), undone}, invalid: "expiry"},
		"full disk, not expired": {ops: []Operation{x, sloppy, y, undone}, fault: "full", invalid: "expiry"},

		"concurrent put":    {ops: []Operation{x, strict, rival, y, undone}, isExcused: true},
		"concurrent delete": {ops: []Operation{x, strict, deletion, y, undone}, isExcused: true},
		"duplicate origin":  {ops: []Operation{retriedX, strict, y, undone}, isExcused: true},
		"rejected put":      {ops: []Operation{x, strict, rejected, y, undone}, invalid: "expiry"},
		"earlier put":       {ops: []Operation{put(40, "p", Never), x, strict, y, undone}, invalid: "expiry"},
		"later put":         {ops: []Operation{x, strict, y, unknown(put(200, "p", Never)), undone}, invalid: "expiry"},

		"expired":                 {ops: []Operation{shortX, sloppy, shortY, final()}, invalid: "lost"},
		"freed on a full disk":    {ops: []Operation{shortX, sloppy, shortY, final()}, fault: "full", isExcused: true},
		"freed after a lost disk": {ops: []Operation{shortX, sloppy, shortY, final()}, fault: "wipe", isExcused: true},
		"freed beside hints":      {ops: []Operation{shortX, hinted, shortY, final()}, isExcused: true},
		"freed without an update": {ops: []Operation{shortX, hinted, final()}, fault: "full", invalid: "lost"},
	} {
		t.Run(name, func(t *testing.T) {
			var r Recorder
			for _, o := range tc.ops {
				o.Bucket, o.Key = LWWBucket, "k"
				o.Ended = o.Began + time.Millisecond
				o.Outcome = cmp.Or(o.Outcome, history.OK)
				o.Quorums = cmp.Or(o.Quorums, StrongQuorums)
				r.ops = append(r.ops, &o)
			}
			faults := []evidence.Fault{{Kind: "split", From: seconds(99), To: seconds(110)}}
			if tc.fault != "" {
				faults = append(faults, evidence.Fault{Kind: tc.fault, Nodes: []string{"n1"}, From: seconds(104), To: seconds(108)})
			}

			m := New(&r, Options{Nodes: 5, Replicas: 3, Faults: faults})
			_, report := m.Check(nil)
			var invalid []string
			for _, result := range report {
				if result.Valid == checker.Invalid {
					invalid = append(invalid, result.Checker)
				}
			}
			if tc.invalid == "" && len(invalid) > 0 || tc.invalid != "" && !slices.Contains(invalid, tc.invalid) {
				t.Errorf("the checkers %q report anomalies, want %q:\n%v", invalid, tc.invalid, report)
			}
			if excused := m.CountExcused(); (excused[string(racingRenewal)] == 1) != tc.isExcused {
				t.Errorf("the excused operations are %v, want one by %q: %t", excused, racingRenewal, tc.isExcused)
			}
		})
	}
}

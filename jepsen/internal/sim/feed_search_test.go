//go:build long

package sim_test

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/statespace"
	"github.com/hengedb/henge/jepsen/internal/sim"
)

// This is the exhaustive search of the change feed. A feed's decisions are spread over tailers, quorum reads, Pebble and
// the cluster state, so a model would replace the code under test. We enumerate schedules of whole nodes instead.

// A feedSchedule is one run. Its text has the form "nodes:events:histories:buckets", such as "6:cut,heal,roll:-p--:lww".
//
// The events are the keys of feedEvents. A history is the name of a key, and has one letter of feedCluster.write before the
// first event and one after each. "*" stands for all histories with up to two writes, and "Pd-x60" for 60 keys with
// the same one.
type feedSchedule struct {
	nodes                      int
	events, histories, buckets []string
}

func parseFeedSchedule(t *testing.T, text string) (s feedSchedule) {
	fields := strings.Split(text, ":")
	if _, err := fmt.Sscan(fields[0], &s.nodes); err != nil || len(fields) != 4 {
		t.Fatalf("malformed schedule %q", text)
	}
	s.events = strings.Split(fields[1], ",")
	s.buckets = strings.Split(fields[3], ",")

	for history := range strings.SplitSeq(fields[2], ",") {
		switch history, count, isRepeated := strings.Cut(history, "x"); {
		case history == "*":
			s.histories = append(s.histories, s.allHistories("", 2)...)
		case isRepeated:
			for i := range must.Get(strconv.Atoi(count))(t) {
				s.histories = append(s.histories, fmt.Sprint(history, "/", i))
			}
		default:
			s.histories = append(s.histories, history)
		}
	}
	return s
}

// allHistories returns the histories that begin with prefix and have up to the given number of further writes. A put
// before the first event is not counted, so that every history occurs on a new and on an existing key.
func (s feedSchedule) allHistories(prefix string, writes int) (histories []string) {
	step := len(prefix)
	switch {
	case step == 0:
		return slices.Concat(s.allHistories("-", writes), s.allHistories("P", writes))
	case step > len(s.events):
		return []string{prefix}
	}

	histories = s.allHistories(prefix+"-", writes)
	ops := "PDFSR"
	if s.events[step-1] == "cut" {
		ops = "PDSXpds"
	}
	for _, op := range ops {
		if writes > 0 {
			histories = append(histories, s.allHistories(prefix+string(op), writes-1)...)
		}
	}
	return histories
}

// quickFeedSchedules has the shortest schedule for each fault that the search has found.
var quickFeedSchedules = []string{
	"3:nothing,one:*:lww",                            // copies with equal timestamps
	"3:cut,heal,roll:-p--:lww",                       // a reader that starts during the outage
	"6:cut,heal:*,Pd-x60:lww",                        // a zone is cut off: near caches, incremental backups and stale buffers
	"5:cut,heal:PX-x30:lww,sib",                      // a reader that moves to the smaller side
	"3:nothing,collect,one,one:PD---,PS---:lww,lin",  // changes that no copy replaces
	"3:nothing,collect,nothing,roll:PD---,P--S-:lww", // expiry consumers that are behind during a rollout
}

// fullFeedSchedules combines each fault with each later change of the members. The watermark is shared by all keys, so any
// late write causes a reset that would hide a gap. Network partitions therefore also run with single histories.
func fullFeedSchedules(isDeeper bool) (schedules []string) {
	const allBuckets = "sib,lww,doc,lin"
	faults := []string{"cut,heal", "off,heal", "cut,expel", "cut,healinone", "cut,healinall", "cut,healingrow"}
	changes := []string{"one", "roll"}
	sizes := []int{6}
	if isDeeper {
		changes = append(changes, "all", "revert", "collect", "restart", "recreate", "trim")
		sizes = []int{3, 5, 6}
	}

	for _, nodes := range sizes {
		for _, fault := range faults {
			schedules = append(schedules, fmt.Sprintf("%d:%s:*:%s", nodes, fault, allBuckets))
			for _, change := range changes {
				for _, history := range []string{"-p--", "Pd--"} {
					// These need twice as many nodes.
					isSlow := change == "roll" && (fault == "cut,healinall" || fault == "cut,healingrow")
					if strings.HasPrefix(fault, "cut") && (isDeeper || !isSlow) {
						schedules = append(schedules, fmt.Sprintf("%d:%s,%s:%s:sib,lww", nodes, fault, change, history))
					}
				}
			}
		}
	}

	// Thirteen members have compact cursors, and "age" lets the next copies be ingested.
	for _, events := range []string{
		"3:nothing,roll", "3:nothing,all", "3:nothing,revert", "3:recreate", "3:collect,roll", "3:restart,collect", "3:trim,one", "3:age,roll", "3:off,expel",
		"5:cut,heal", "13:nothing,one",
	} {
		schedules = append(schedules, events+":*:"+allBuckets)
	}
	schedules = append(schedules, "3:nothing,collect,nothing,restart,roll:PD----,P--S--,P---S-:lww,lin") // expiry events after a reset
	return append(schedules, "13:cut,heal,one:-p--,Pd--,PX--,PR-S:lww,doc")
}

// Once writes and faults have ended, every consumer reaches the end of the feed, and its copy equals the bucket. So does
// every restore and every near cache. HENGE_FEED_SCHEDULES replaces the schedules, which it separates by spaces.
func TestSearch_Feeds(t *testing.T) {
	schedules := quickFeedSchedules
	if depth := statespace.Depth(); depth > statespace.Quick {
		schedules = slices.Concat(schedules, fullFeedSchedules(depth == statespace.Deeper))
	}
	if selected := strings.Fields(os.Getenv("HENGE_FEED_SCHEDULES")); len(selected) > 0 {
		schedules = selected
	}

	for _, text := range schedules {
		t.Run(text, func(t *testing.T) {
			s := parseFeedSchedule(t, text)
			sim.Test(t, s.labOptions(), func(t *testing.T, l *sim.Lab) { s.run(t, l) })
		})
	}
}

func (s feedSchedule) labOptions() sim.Options {
	o := sim.Options{Nodes: s.nodes, Seed: 1, GC: sim.GCOptions{AntiEntropyInterval: 10 * time.Second, Interval: 10 * time.Second}}
	if s.nodes == 4 || s.nodes == 6 {
		o.Zones = 3
	}
	for _, event := range s.events {
		switch event {
		case "one", "revert", "expel", "healinone":
			o.Spares++
		case "roll", "all", "healinall", "healingrow":
			o.Spares += s.nodes
		}
	}
	return o
}

func (s feedSchedule) run(t *testing.T, l *sim.Lab) {
	c := newFeedCluster(t, l, s)
	readers := newFeedReaders(c)
	defer readers.close()

	for step, event := range slices.Concat([]string{"nothing"}, s.events) {
		feedEvents[event](c)
		readers.followNewestNode()
		c.writeStep(step)

		// A cursor has margins of up to three times skew_ms, which would hide a gap.
		time.Sleep(3*feedSkew + 2*time.Second)
		readers.readStep(step)
	}

	if slices.Contains(s.events[:len(s.events)-1], "age") {
		c.wantIngestion()
	}
	c.heal()
	readers.finish()
}

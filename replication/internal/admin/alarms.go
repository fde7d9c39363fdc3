package admin

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hengedb/henge/replication/internal/peers"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/storage"
)

// diskAlarms returns the alarms for disk failure, unclean shutdown, a lost WAL, low disk space, a slow disk and corruption.
func (op *Operator) diskAlarms() (alarms []string) {
	if err := op.opts.Store.Fault.Err(); err != nil {
		return []string{fmt.Sprintf("%v: this node can no longer serve data from its disk; "+
			"fix the disk and restart the node, which then catches up from the other replicas", err)}
	}
	if trees := op.opts.Store.Trees.Stats(); op.opts.Store.Unclean() && trees.Known < trees.Held {
		alarms = append(alarms, fmt.Sprintf("unclean shutdown: unsynced writes will be recovered from other replicas "+
			"once the local data has been scanned (%d of %d partitions done)", trees.Known, trees.Held))
	}
	switch st := op.opts.Store.Space.State(); st.Level {
	case storage.SpaceLow:
		alarms = append(alarms, fmt.Sprintf("low disk space: %d of %d MiB free (watermark %d MiB); forwarding client writes to other replicas "+
			"until space is freed", st.Free/mib, st.Total/mib, st.Low/mib))
	case storage.SpaceFull:
		alarms = append(alarms, fmt.Sprintf("disk full: %d of %d MiB free (critical watermark %d MiB); accepting only writes that free space, "+
			"and resuming automatically once there is enough", st.Free/mib, st.Total/mib, st.Full/mib))
	}
	if op.opts.Disks.OwnState() == peers.DiskSlow {
		alarms = append(alarms, "slow disk: fsyncs or reads take much longer than on the other nodes; forwarding client writes to other replicas "+
			"until the disk has recovered")
	}
	return slices.Concat(alarms, op.walAlarms(), op.opts.Repairer.Alarms())
}

// DiskStats returns the metrics of stepping aside as a coordinator, as a struct with metric tags.
func (op *Operator) DiskStats() any { return op.opts.Disks.Stats() }

// walAlarmPeriod is how long the loss of the WAL is reported. It spans a night, when cleanup jobs usually run.
const walAlarmPeriod = 24 * time.Hour

func (op *Operator) walAlarms() (alarms []string) {
	const remedy = "; the *.log files in the data directory hold data, so exclude it from jobs that clean up or rotate logs. " +
		"This alarm ends after a day or a restart"
	if op.opts.Store.WAL.WasMissing() && op.timeSince(op.started) < walAlarmPeriod {
		alarms = append(alarms, "the WAL was missing at startup: unless it was shut down cleanly, this node lost its recent writes, and recovers those that another replica has"+remedy)
	}
	if at := op.opts.Store.WAL.LostAt(); !at.IsZero() && op.timeSince(at) < walAlarmPeriod {
		alarms = append(alarms, "the WAL was deleted or truncated while in use, so its writes were flushed from memory"+remedy)
	}
	if dir := op.opts.Store.WAL.DamagedDir(); dir != "" {
		alarms = append(alarms, "the WAL was damaged: this node lost the writes after the damage, and recovers those that another replica has. "+
			"Check the disk and run henge verify; this alarm ends when you move or delete "+dir)
	}
	return alarms
}

// quarantineAlarms returns alarms for the partitions that this node has quarantined after a disk rollback. It groups
// them by the state of their rebuild, with advice for those that have no healthy replica to rebuild from.
func (op *Operator) quarantineAlarms(state *ring.State) (alarms []string) {
	var rebuilding, waiting, noSource []string
	reason, others := "", map[string]bool{}
	for _, s := range op.opts.Quarantiner.States() {
		text := fmt.Sprint(s.Partition)
		switch {
		case s.Alone:
			noSource = append(noSource, text)
			for _, id := range state.Primaries(s.Partition) {
				if id != op.self {
					others[state.NameOf(id)] = true
				}
			}
		case s.Waits != "":
			waiting = append(waiting, text)
			reason = s.Waits
		default:
			rebuilding = append(rebuilding, text)
		}
	}
	const prefix = "this node's disk was rolled back to an older state for "
	if len(rebuilding) > 0 {
		alarms = append(alarms, prefix+formatPartitions(rebuilding)+": the old data is quarantined, and the node counts as down there until it is rebuilt from the other replicas")
	}
	if len(waiting) > 0 {
		alarms = append(alarms, prefix+formatPartitions(waiting)+", and the rebuild cannot start yet: "+reason)
	}
	if len(noSource) > 0 {
		alarms = append(alarms, prefix+formatPartitions(noSource)+", and no healthy replica is reachable: "+noSourceAdvice(others))
	}
	return alarms
}

// formatPartitions lists the first few partitions and counts the rest.
func formatPartitions(names []string) string {
	const maxListed = 8
	noun := "partitions "
	if len(names) == 1 {
		noun = "partition "
	}
	if len(names) > maxListed {
		return fmt.Sprintf("%s%s and %d more", noun, strings.Join(names[:maxListed], ", "), len(names)-maxListed)
	}
	return noun + strings.Join(names, ", ")
}

// noSourceAdvice tells an operator how to recover partitions that have no healthy replica to rebuild from. The argument
// holds the names of their other replicas.
func noSourceAdvice(others map[string]bool) string {
	const open = "if no replica is left, serve these partitions without the lost data with henge salvage open, then write back the quarantined data with henge salvage restore"
	if len(others) == 0 {
		return "there is no other replica; " + open
	}
	return "start " + strings.Join(slices.Sorted(maps.Keys(others)), " or ") + "; " + open
}

// singleVoterAlarm warns that recovering from a lost majority with "henge layout force" has left only one Paxos voter.
// If that node were lost too, the cluster state could not be changed any more, even by force.
func singleVoterAlarm(state *ring.State) []string {
	lost := slices.DeleteFunc(slices.Clone(state.Members), func(m ring.Member) bool { return !state.IsLost(m.ID) })
	if len(state.Voters) > 1 || len(lost) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("%s is the only voter since the layout was forced, so the cluster cannot tolerate its loss. "+
		"Nodes that return regain their vote after a minute; replace permanently lost ones with henge layout stage", state.NameOf(state.Voters[0]))}
}

// hintAlarmAge is the age at which an undelivered hint needs an operator: its target has been down for a day, or keeps
// rejecting it.
const hintAlarmAge = 24 * time.Hour

func hintAlarm(h request.HintStatus) []string {
	if h.Oldest < hintAlarmAge {
		return nil
	}
	return []string{fmt.Sprintf("undelivered hints, the oldest for %s: start the nodes that are down, or replace them with henge layout stage",
		h.Oldest.Round(time.Hour))}
}

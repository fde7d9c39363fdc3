// Package trial runs a Jepsen-style test against real processes. It starts a cluster
// and runs a workload and a nemesis concurrently. It then heals all faults, waits for hinted handoff and read repair,
// performs the final reads and applies the same checkers as the simulation.
//
//	start ─▶ workload + nemesis ─▶ recover ─▶ drain hints ─▶ read repair ─▶ dump ─▶ final reads ─▶ check
//
// The results are saved in the format of package evidence, next to the nodes' directories. To replay the faults of a
// run, set Options.Plan to the contents of its plan.json. The faults then occur at the same times, but the history
// differs, because process and kernel scheduling are not deterministic.
package trial

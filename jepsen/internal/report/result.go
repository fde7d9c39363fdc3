package report

import (
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/hengedb/henge/jepsen/internal/checker"
)

// Result is the human-readable outcome of a run.
type Result struct {
	Name       string
	Verdict    checker.Verdict
	Replay     string // the command that reproduces the run
	Properties []Property
	Skipped    []string
}

// Property is the outcome of one checker.
type Property struct {
	Checker   string
	Claim     string // one-sentence statement of the property
	Verdict   checker.Verdict
	Meaning   string // one-sentence explanation of the verdict
	Anomalies int
	Stats     map[string]int
	Story     *Story // explains the first anomaly; nil if there is none
}

// Story explains one anomaly as a chronological list of the related operations and faults.
type Story struct {
	Headline string
	Rows     []Row

	bucket, key string
	from, to    time.Duration
}

// Row is one operation or fault in the explanation of an anomaly.
type Row struct {
	T      time.Duration
	Text   string
	Marked bool     // the operation is part of the anomaly
	Fault  bool     // the row is the start or end of a fault
	Broken []string // the faults that were active at time Row.T
	Index  int      // history index of the invocation; -1 for a fault
}

// Print writes r to w as plain text.
func Print(w io.Writer, r Result) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s\n", r.Name, r.Verdict)
	for _, p := range r.Properties {
		fmt.Fprintf(&b, "  %-16s %-9s %s\n", p.Checker, verdictLabel(p), p.Meaning)
	}

	for _, p := range r.Properties {
		if p.Story == nil {
			continue
		}
		fmt.Fprintf(&b, "\n%s: %s\n", p.Checker, p.Story.Headline)
		for _, row := range p.Story.Rows {
			mark := " "
			if row.Marked {
				mark = ">"
			}
			fmt.Fprintf(&b, " %s %10s  %s\n", mark, formatSeconds(row.T), row.Text)
		}
	}

	for _, name := range r.Skipped {
		fmt.Fprintf(&b, "\nskipped: %s\n", name)
	}
	if r.Replay != "" {
		fmt.Fprintf(&b, "\nto reproduce: %s\n", r.Replay)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// verdictLabel returns the verdict of p, but does not call it valid if the checker had nothing to check.
func verdictLabel(p Property) string {
	if result := (checker.Result{Checker: p.Checker, Valid: p.Verdict, Stats: p.Stats}); !result.IsExercised() {
		return "unchecked"
	}
	return string(p.Verdict)
}

func formatSeconds(d time.Duration) string { return fmt.Sprintf("%.4f s", d.Seconds()) }

// checkerDescriptions maps each checker's name to the property that it verifies.
func checkerDescriptions() map[string]string {
	return map[string]string{
		"lost":            "An acknowledged write survives until a write that has seen it supersedes it.",
		"resurrected":     "Superseded and deleted values do not reappear.",
		"phantom":         "No read returns a value that was never written or whose write was reported as failed.",
		"one value a dot": "No dot (version identifier) is assigned to two different values.",
		"antichain":       "The siblings in a read are concurrent: none of them supersedes another.",
		"expired":         "No read returns an expired value.",
		"recent":          "A strict read returns every strict write acknowledged before its invocation, or a successor of that write.",
		"stale":           "Each strict read is consistent with some linearization of the strict writes.",
		"linearizable":    "The operations on each key of a linearizable bucket take effect in one order, which agrees with real time.",
		"definite":        "A write to a linearizable bucket, or its retry, has a known outcome while a majority is reachable.",
		"hashes":          "A Redis hash has the fields that were set and not deleted.",
		"set-full":        "The final read returns every acknowledged value that was not superseded. The staleness of earlier reads is measured.",
		"sessions":        "Strict operations provide read-your-writes. For other operations, violations of the session guarantees are counted.",
		"available":       "Under at most one crash, pause or cut, a single attempt succeeds if the nodes that it needs respond.",
		"liveness":        "Under any faults, a call that retries succeeds within five seconds once the nodes that it needs respond.",
		"progress":        "Each type of operation that was invoked succeeded at least once.",
		"converged":       "At the end of the run, all replicas of a key are identical and no hints are pending.",
		"rest":            "An idle cluster finishes its background work and becomes quiescent.",
		"narrow":          "In a quiescent cluster, version vectors are pruned to the actors of their siblings.",
		"baseline":        "Open files and goroutines return to their levels before the run.",
		"told":            "The change feed delivers every acknowledged write or a successor of it, and the newest event of each key matches the final read.",
		"token":           "A change feed stops soon after its token has expired or been revoked.",
		"ordered":         "After sequential writes by one client, only the last one remains. If the coordinator changed, surviving earlier writes are counted.",
		"locks":           "The fencing tokens of a lock never decrease or repeat, and its leases do not overlap.",
		"processes":       "No node exits unexpectedly, or logs a panic, a fatal error or a data race.",
		"late copy":       "No version of a put is created after its acknowledgement, or after the deadlines of all its attempts.",
		"one winner":      "At most one conditional write on a version succeeds, and in an lww bucket no other replaces it.",
		"readable":        "A key that only updates without a merge function write has no siblings.",
		"expiry":          "No read returns an expired value, every expiry was set by a request, and an update does not undo a TTL renewal.",
		"receipts":        "A write that needs a majority has as many acks as a majority of the key's larger replica set.",
		"scan order":      "A scan lists only keys in its range, each once and in order.",
		"counters":        "No two INCRs return the same result, and a counter includes every acknowledged INCR and no rejected one.",
		"documents":       "A document has every acknowledged increment and element, and no element that was removed.",
		"sequential":      "A document with one client has the value and the expiry that it would have on a single server.",
		"quotas":          "Expired values do not hold a quota.",
		"feeds":           "The copy that a consumer builds from the change feed ends equal to the bucket.",
		"backups":         "A backup of the final state succeeds, and restores that state.",
		"recovers":        "After the faults, layout changes complete, replicas converge and every key can be read.",
		"test":            "The assertions of a test that runs in the lab hold.",
		"level":           "After a rolling upgrade, every member reaches this version's format level.",
	}
}

// describeVerdict summarizes r in one sentence.
func describeVerdict(r checker.Result) string {
	switch r.Valid {
	case checker.Invalid:
		if len(r.Anomalies) == 1 {
			return "1 anomaly: " + r.Anomalies[0].Text
		}
		return fmt.Sprintf("%d anomalies; first: %s", len(r.Anomalies), r.Anomalies[0].Text)
	case checker.Unknown:
		return "inconclusive: " + r.Reason
	case checker.Valid:
	}

	switch {
	case r.Checker == "sessions" && r.Stats["reads"] > 0:
		strict := "holds for strict operations"
		if !r.IsExercised() {
			strict = "not exercised by strict operations"
		}
		return fmt.Sprintf("%s; %d read-your-writes and %d monotonic-read violations in %d reads",
			strict, r.Stats["read your writes broken"], r.Stats["monotonic reads broken"], r.Stats["reads"])
	case !r.IsExercised():
		return "not exercised by this run"
	case r.Checker == "set-full":
		return fmt.Sprintf("holds; of %d tracked values, %d were temporarily missing from reads, for at most %.3f s",
			r.Stats["followed"], r.Stats["stale for a while"], float64(r.Stats["stale most µs"])/1e6)
	}
	return "holds"
}

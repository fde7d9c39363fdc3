// Package report renders the results of a run as an HTML page with each checker's
// verdict, an explanation of its first anomaly, and plots.
//
//	DIR/run.json history.jsonl plan.json logs/     input, from package evidence
//	DIR/index.html                                 output
//
// The page has no scripts or external resources, so it can be viewed offline. It depends only on the saved files, so it
// can be regenerated later, including by a newer version.
//
// # Explaining an anomaly
//
// A checker identifies only the conflicting operations, which is rarely enough to find the cause. A Story adds the
// reads between which the value appeared or disappeared, and the writes in flight at those times. For each operation it
// lists the causal dependencies, the completion, the per-replica results and the active faults. A timeline shows all
// operations on the key.
package report

// Package evidence stores the results of a run in a directory, so that they can be
// checked and reported again later or on another machine.
//
//	DIR/run.json        run metadata, verdicts, injected faults and counters
//	DIR/history.jsonl   the history (package history)
//	DIR/plan.json       the fault plan
//	DIR/logs/NAME.log   the nodes' logs
//
// Save writes the directory and Load reads it. SaveSummary writes only run.json, which is enough for a run that passed.
// Package report renders the directory as HTML.
package evidence

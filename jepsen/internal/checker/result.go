package checker

import (
	"fmt"
	"slices"
	"strings"
)

// Verdict is the outcome of a check.
type Verdict string

// The possible verdicts.
const (
	Valid   Verdict = "valid"
	Invalid Verdict = "invalid"
	Unknown Verdict = "unknown" // not enough evidence to decide; this is not a pass
)

// Anomaly is one violation of the property that a checker verifies.
type Anomaly struct {
	Bucket string `json:"bucket,omitempty"`
	Key    string `json:"key,omitempty"`
	Text   string `json:"text"`          // one-sentence description
	Ops    []int  `json:"ops,omitempty"` // history indexes of the operations involved
}

// Result is the outcome of one checker.
type Result struct {
	Checker   string         `json:"checker"`
	Valid     Verdict        `json:"verdict"`
	Anomalies []Anomaly      `json:"anomalies,omitempty"`
	Reason    string         `json:"reason,omitempty"` // why the verdict is Unknown
	Stats     map[string]int `json:"stats"`            // checker-specific counts and measurements
}

// maxPrintedAnomalies limits the output of Result.String, because a single bug can cause hundreds of anomalies.
const maxPrintedAnomalies = 5

// String formats the verdict and the first few anomalies.
func (r Result) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s", r.Checker, r.Valid)
	if r.Reason != "" {
		fmt.Fprintf(&b, " (%s)", r.Reason)
	}
	for i, a := range r.Anomalies {
		if i == maxPrintedAnomalies {
			fmt.Fprintf(&b, "\n  and %d more", len(r.Anomalies)-i)
			break
		}
		fmt.Fprintf(&b, "\n  %s/%s: %s %v", a.Bucket, a.Key, a.Text, a.Ops)
	}
	return b.String()
}

// IsExercised reports whether the checker had anything to check. If not, the verdict Valid proves nothing.
func (r Result) IsExercised() bool {
	if r.Checker == "sessions" { // its other counts are measurements, which cannot fail
		return r.Stats["strict reads"] > 0 || r.Valid != Valid
	}

	for _, count := range r.Stats {
		if count != 0 {
			return true
		}
	}
	return r.Valid != Valid
}

func (r *Result) addAnomaly(k keyName, ops []int, format string, args ...any) {
	r.Valid = Invalid
	slices.Sort(ops)
	r.Anomalies = append(r.Anomalies, Anomaly{Bucket: k.bucket, Key: k.key, Text: fmt.Sprintf(format, args...), Ops: ops})
}

// markUnknown downgrades a Valid verdict to Unknown. Only the first reason is kept.
func (r *Result) markUnknown(format string, args ...any) {
	if r.Valid == Valid {
		r.Valid = Unknown
	}
	if r.Reason == "" {
		r.Reason = fmt.Sprintf(format, args...)
	}
}

func newResult(checker string) Result {
	return Result{Checker: checker, Valid: Valid, Stats: make(map[string]int)}
}

// Report is the outcome of several checkers on one run.
type Report []Result

// Valid returns the worst verdict in the report: Invalid, then Unknown, then Valid.
func (r Report) Valid() Verdict {
	verdict := Valid
	for _, result := range r {
		switch result.Valid {
		case Invalid:
			return Invalid
		case Unknown:
			verdict = Unknown
		case Valid:
		}
	}
	return verdict
}

// String formats the results that are not valid.
func (r Report) String() string {
	var lines []string
	for _, result := range r {
		if result.Valid != Valid {
			lines = append(lines, result.String())
		}
	}
	return strings.Join(lines, "\n")
}

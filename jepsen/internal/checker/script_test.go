package checker

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/jepsen/internal/history"
)

// parseScript builds a history from a script with one operation per line. Operations use the key "k", start 10 ms apart
// and take 5 ms:
//
//	put a saw=x,y ok          the client's context covered x and y
//	put a blind covers=1-2 dot=1-2 ok
//	put b shows=a,b ok        the receipt lists these values
//	put a blind limit=100 info
//	get a,b dots=1-1,1-2 ok
//	final a,b                 a read in the history.Final session
//	delete d saw=a ok
//	put a strict ok           strict quorum
//	put a side=3 end=2 fail   partition size 3 at invocation, 2 at completion
//	put a expires=15 ok       expiry time, in ms since the start of the run
//	get a by=100 ok           process number; by default each line has its own
//	get a in=s1 ok            session
//	get a key=k2 ok           a key other than "k"
func parseScript(t *testing.T, text string) history.History {
	t.Helper()
	var r history.Recorder
	process := 0
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) == 0 {
			continue
		}
		invoke, end := parseOperation(t, fields)
		if invoke.Process == 0 {
			invoke.Process, end.Process = process, process
		}
		invoke.T = time.Duration(10*process) * time.Millisecond
		end.T = invoke.T + 5*time.Millisecond
		r.Add(invoke)
		r.Add(end)
		process++
	}
	h := r.History()
	if err := h.Check(); err != nil {
		t.Fatalf("script is not a well-formed history: %v", err)
	}
	return h
}

func parseOperation(t *testing.T, fields []string) (invoke, end history.Op) {
	t.Helper()
	invoke = history.Op{Type: history.Invoke, F: history.F(fields[0]), Bucket: "b", Key: "k", Node: "n1"}
	end.Type = history.OK
	var argument string
	for _, field := range fields[1:] {
		name, value, isOption := strings.Cut(field, "=")
		switch {
		case field == "tagged":
			invoke.Tagged = true
		case field == "blind":
			invoke.Blind = true
		case field == "strict":
			invoke.Strict = true
		case field == "ok" || field == "fail" || field == "info":
			end.Type = history.Type(field)
		case !isOption:
			argument = field
		case name == "saw":
			invoke.Saw = strings.Split(value, ",")
		case name == "covers":
			end.Covers = strings.Split(value, ",")
		case name == "dot":
			end.Dot = value
		case name == "shows":
			end.Values = strings.Split(value, ",")
		case name == "dots":
			end.Dots = strings.Split(value, ",")
		case name == "in":
			invoke.Session = value
		case name == "key":
			invoke.Key = value
		case name == "err":
			end.Err = value
		default:
			parseIntOption(t, name, value, &invoke, &end)
		}
	}
	values, covers, dotText, dots, typ, failure, side := end.Values, end.Covers, end.Dot, end.Dots, end.Type, end.Err, end.Side
	if invoke.F == "final" {
		invoke.F, invoke.Session = history.Get, history.Final
	}
	if invoke.Writes() {
		invoke.Value = argument
	}
	end = invoke
	end.Type, end.Values, end.Covers, end.Dot, end.Dots, end.Err = typ, values, covers, dotText, dots, failure
	if side != 0 {
		end.Side = side
	}
	if invoke.F == history.Get && argument != "" {
		end.Values = strings.Split(argument, ",")
	}
	return invoke, end
}

func parseIntOption(t *testing.T, name, value string, invoke, end *history.Op) {
	t.Helper()
	n, err := strconv.Atoi(value)
	if err != nil {
		t.Fatalf("%s=%s: %v", name, value, err)
	}
	switch name {
	case "limit":
		invoke.Limit = time.Duration(n) * time.Millisecond
	case "expires":
		invoke.Expires = time.Duration(n) * time.Millisecond
	case "by":
		invoke.Process = n
	case "side":
		invoke.Side = n
	case "end":
		end.Side = n
	default:
		t.Fatal(fmt.Errorf("unknown option %q", name))
	}
}

// runCases runs check on each script and compares the verdict.
func runCases(t *testing.T, check func(history.History) Result, tests map[string]struct {
	script string
	want   Verdict
},
) {
	t.Helper()
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			got := check(parseScript(t, test.script))
			if got.Valid != test.want {
				t.Errorf("%v\nwant %s", got, test.want)
			}
			if (got.Valid == Invalid) != (len(got.Anomalies) > 0) {
				t.Errorf("%s with %d anomalies", got.Valid, len(got.Anomalies))
			}
			if (got.Valid == Unknown) && got.Reason == "" {
				t.Error("unknown without a reason")
			}
		})
	}
}

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

func TestBench_Workloads(t *testing.T) {
	must.SkipUnlessLong(t)
	s := startNode(t)
	type report struct {
		Verbs []struct {
			Verb  string
			Count int
			P50   float64 `json:"p50_us"`
		}
		Loop    string
		Target  string
		Samples []struct {
			Rate float64 `json:"per_second"`
		}
		Processes []struct {
			PID int
			CPU float64 `json:"cpu_us_per_request"`
		}
		Catalogue *struct {
			Article float64 `json:"dynamo_per_second_per_2_cores"`
		}
	}
	for flags, verbs := range map[string]string{
		"--workload load":                        "insert",
		"--workload d --rate 500 --warm-up 20ms": "get insert",
		"--workload f --target http":             "get modify",
		"--catalogue --keys-by uniform":          "get put",
	} {
		var r report
		page := filepath.Join(t.TempDir(), "page.html")
		args := []string{"bench", "--html", page, "--duration", "500ms", "--clients", "2", "--keys", "50", "--size", "16"}
		s.runJSON(&r, append(args, strings.Fields(flags)...)...)
		if text, err := os.ReadFile(page); err != nil || !strings.Contains(string(text), "<svg") {
			t.Errorf("%s: HTML report has %d bytes, %v; want charts", flags, len(text), err)
		}
		var got []string
		for _, v := range r.Verbs {
			if got = append(got, v.Verb); v.Count == 0 || v.P50 <= 0 {
				t.Errorf("%s: %+v", flags, v)
			}
		}
		if strings.Join(got, " ") != verbs {
			t.Errorf("%s: verbs %v, want %s", flags, got, verbs)
		}
		if open := strings.Contains(flags, "--rate"); (r.Loop == "open") != open {
			t.Errorf("%s: got loop %s", flags, r.Loop)
		}
		if plain := strings.Contains(flags, "http"); strings.HasPrefix(r.Target, "plain HTTP") != plain {
			t.Errorf("%s: got target %q", flags, r.Target)
		}
		if (r.Catalogue != nil) != strings.Contains(flags, "catalogue") {
			t.Errorf("%s: got catalogue figures %+v", flags, r.Catalogue)
		}
		if len(r.Processes) != 1 || r.Processes[0].PID != os.Getpid() {
			t.Errorf("%s: got processes %+v, want only this one, which also runs the node", flags, r.Processes)
		}
	}
}

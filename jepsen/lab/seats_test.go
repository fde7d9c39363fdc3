package lab_test

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/internal/testutil/seeds"
	"github.com/hengedb/henge/jepsen/internal/capture"
	"github.com/hengedb/henge/jepsen/internal/evidence"
	"github.com/hengedb/henge/jepsen/lab"
	"github.com/hengedb/henge/ring"
)

// anySold is the merge function of the example in docs/go.md.
func anySold(values []bool) (bool, error) { return slices.Contains(values, true), nil }

// sellSeats is the service of that example, with the given kind of bucket and merge function.
func sellSeats(t *testing.T, l *lab.Lab, settings henge.BucketSettings, merge func([]bool) (bool, error)) {
	if _, err := l.Node("n1").Process().OpenBucket(t.Context(), "seats", settings); err != nil {
		t.Fatal(err)
	}

	var tickets sync.Map
	l.StartApp(func(ctx context.Context, node *henge.Node) { // crashes and restarts with each node
		seats := kv.JSON[bool]{Bucket: node.Bucket("seats"), Merge: merge}
		for ; ctx.Err() == nil; time.Sleep(time.Second) {
			seat := strconv.Itoa(int(l.Now().Seconds())) // a seat goes on sale every second
			_, err := seats.Update(ctx, seat, func(isSold bool) (bool, error) {
				if isSold {
					return false, errors.New("sold out")
				}
				return true, nil
			})
			if err != nil {
				continue
			}
			if _, isDuplicate := tickets.LoadOrStore(seat, true); isDuplicate {
				t.Errorf("seat %s was sold twice", seat)
			}
		}
	})

	if err := l.InjectFaults(t.Context(), 30*time.Second); err != nil {
		t.Fatal(err)
	}
}

// A linearizable bucket sells no seat twice, although it keeps selling.
func TestSeats_Linearizable(t *testing.T) {
	lab.TestSeeds(t, lab.Options{Nodes: 5}, seeds.Count(t, 20), func(t *testing.T, l *lab.Lab) {
		sellSeats(t, l, henge.BucketSettings{Linearizable: true}, anySold)

		sold := 0
		for _, err := range l.Node("n1").Process().Bucket("seats").Scan(t.Context(), henge.ScanOptions{}) {
			must.Do(t, err)
			sold++
		}
		if sold < 15 {
			t.Errorf("only %d seats were sold", sold)
		}
	})
}

// Without a merge function, an ordinary bucket sells no seat twice either.
func TestSeats_WithoutMerge(t *testing.T) {
	lab.TestSeeds(t, lab.Options{Nodes: 5}, seeds.Count(t, 20), func(t *testing.T, l *lab.Lab) {
		sellSeats(t, l, henge.BucketSettings{}, nil)
	})
}

// In a network partition, an update without a merge function succeeds on exactly one side, also in a bucket that requires
// contexts. Both sides accept it in a merge bucket, and always accept one that can merge.
func TestUpdate_SidesOfPartition(t *testing.T) {
	type record map[string]bool
	keepFirst := func(values []record) (record, error) { return values[0], nil }
	for name, tc := range map[string]struct {
		settings  henge.BucketSettings
		merge     func([]record) (record, error)
		wantSides int
	}{
		"default":         {wantSides: 1},
		"require context": {settings: henge.BucketSettings{RequireContext: true}, wantSides: 1},
		"merge function":  {merge: keepFirst, wantSides: 2},
		"merge bucket":    {settings: henge.BucketSettings{Policy: ring.PolicyMerge}, wantSides: 2},
	} {
		t.Run(name, func(t *testing.T) {
			lab.Test(t, lab.Options{Nodes: 5}, func(t *testing.T, l *lab.Lab) {
				must.Get(l.Node("n1").Process().OpenBucket(t.Context(), "seats", tc.settings))(t)
				time.Sleep(3 * time.Second)
				l.Net.Split([]string{"n1", "n2"}, []string{"n3", "n4", "n5"})
				time.Sleep(10 * time.Second)

				for seat := range 10 {
					var errs []error
					for _, node := range []string{"n1", "n3"} {
						seats := kv.JSON[record]{Bucket: l.Node(node).Process().Bucket("seats"), Merge: tc.merge}
						if _, err := seats.Update(t.Context(), strconv.Itoa(seat), func(record) (record, error) { return record{node: true}, nil }); err != nil {
							errs = append(errs, err)
						}
					}
					if 2-len(errs) != tc.wantSides {
						t.Errorf("seat %d: got the errors %v, want success on %d sides", seat, errs, tc.wantSides)
					}
				}
			})
		})
	}
}

// envFailingTests enables the tests that fail on purpose, which other tests run in a subprocess.
const envFailingTests = "HENGE_FAILING_TESTS"

func TestSeats(t *testing.T) {
	if os.Getenv(envFailingTests) == "" {
		t.Skip("fails on purpose; TestSeats_DoubleSaleIsExplained runs it")
	}
	lab.TestSeeds(t, lab.Options{Nodes: 5}, 20, func(t *testing.T, l *lab.Lab) { sellSeats(t, l, henge.BucketSettings{}, anySold) })
}

func TestManualFaults(t *testing.T) {
	if os.Getenv(envFailingTests) == "" {
		t.Skip("fails on purpose; TestFailure_ListsManualFaults runs it")
	}
	lab.Test(t, lab.Options{Nodes: 2, Seed: 7}, func(t *testing.T, l *lab.Lab) {
		time.Sleep(20*time.Second - l.Now())
		l.Net.Split([]string{"n1"}, []string{"n2"})
		time.Sleep(time.Second)
		l.Net.Heal()
		l.Node("n2").Kill()
		must.Do(t, l.Do(t.Context(), lab.Step{Do: lab.EndStart, Node: "n2"}))
		must.Do(t, l.Do(t.Context(), lab.Step{Do: lab.FaultReset, Node: "n1"}))
		t.Fatal("planted")
	})
}

// runFailing runs the matching tests in a subprocess, which must fail, and returns its output.
func runFailing(t *testing.T, pattern string, environ ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), must.Get(os.Executable())(t), "-test.cpu=1", "-test.run="+pattern)
	cmd.Env = append(append(os.Environ(), envFailingTests+"=1", "HENGE_EVIDENCE="), environ...)
	out, err := cmd.CombinedOutput()
	if err == nil {
		t.Fatalf("%s has passed:\n%s", pattern, out)
	}
	return string(out)
}

// With a merge function, an ordinary bucket sells a seat twice. The failure names the faults, and its replay command fails again.
func TestSeats_DoubleSaleIsExplained(t *testing.T) {
	out := runFailing(t, "^TestSeats$")
	explanation := regexp.MustCompile(`(?s)was sold twice.*seed \d+ failed within .*\ds  \w.*go test -cpu 1 [^\n]*-run '(.*?)'`).FindStringSubmatch(out)
	if explanation == nil || strings.Count(out, "to replay it") != 1 {
		t.Fatalf("want one explained failure, got:\n%s", out)
	}

	if must.IsLong(t) {
		if replayed := runFailing(t, explanation[1]); !strings.Contains(replayed, "was sold twice") {
			t.Errorf("the replay printed:\n%s", replayed)
		}
	}
}

// A failure lists each fault once, also those that the test has injected without a plan, and saves the nodes' logs.
func TestFailure_ListsManualFaults(t *testing.T) {
	dir := t.TempDir()
	out := runFailing(t, "^TestManualFaults$", "HENGE_EVIDENCE="+dir)

	const want = "planted seed 7 failed within 21s of virtual time, with these faults: " +
		"20.000s split n1 | n2 21.000s heal 21.000s kill n2 21.000s start n2 21.000s reset n1 " +
		"to replay it, run this in the package's directory: go test -cpu 1 "
	if !strings.Contains(strings.Join(strings.Fields(out), " "), want) || !strings.Contains(out, " -run '^TestManualFaults$'\n") {
		t.Errorf("got:\n%s\nwant: %s", out, want)
	}

	// With the ordinary runtime, it also says how to get exact replays.
	if capture.Overlay() == "" && !strings.Contains(out, "go tool jepsen overlay") {
		t.Errorf("the failure does not mention the overlay:\n%s", out)
	}

	run := must.Get(evidence.Load(filepath.Join(dir, "TestManualFaults-7")))(t)
	if len(run.Faults) != 5 || len(run.Logs["n2"]) == 0 || !strings.HasPrefix(run.Replay, "go test") {
		t.Errorf("saved the faults %+v, the logs of %d nodes and the command %q", run.Faults, len(run.Logs), run.Replay)
	}
}

// An application's context ends when its node crashes, and a new instance gets the restarted node.
func TestStartApp_RestartsWithNode(t *testing.T) {
	events := make(chan string, 10)
	expect := func(t *testing.T, want ...string) {
		t.Helper()
		var got []string
		for len(events) > 0 {
			got = append(got, <-events)
		}
		if strings.Join(got, ", ") != strings.Join(want, ", ") {
			t.Errorf("got the events %q, want %q", got, want)
		}
	}

	lab.Test(t, lab.Options{Nodes: 1, Replicas: 1}, func(t *testing.T, l *lab.Lab) {
		l.StartApp(func(ctx context.Context, node *henge.Node) {
			starts := kv.JSON[int]{Bucket: node.Bucket("default")}
			_, err := starts.Update(ctx, "starts", func(n int) (int, error) {
				events <- "start " + strconv.Itoa(n+1)
				return n + 1, nil
			})
			if err != nil {
				t.Error(err)
			}
			<-ctx.Done()
			events <- "stop"
		})
		time.Sleep(time.Second)
		expect(t, "start 1")

		l.Node("n1").PowerOff(0)
		time.Sleep(time.Second)
		expect(t, "stop")

		must.Do(t, l.Node("n1").Start(t.Context()))
		time.Sleep(time.Second)
		expect(t, "start 2")
	})
	expect(t, "stop")
}

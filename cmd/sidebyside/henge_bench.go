package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/hengedb/henge/cmd/internal/loadgen"
)

// runBench runs a load with the "henge bench" of the cluster's binary, because the client of this source tree need not
// speak the fastest protocol of another version's nodes.
func runBench(ctx context.Context, c *cluster, l load) (measurement, error) {
	var stderr bytes.Buffer
	bench := exec.CommandContext(ctx, c.sys.path, benchArgs(c.config, l)...)
	bench.Env = append(os.Environ(), "TMPDIR="+c.dir) // for the data of an embedded node
	bench.Stderr = &stderr

	// The command also fails if a request has failed, but its report then counts those.
	out, runErr := bench.Output()
	var report benchReport
	if err := json.Unmarshal(out, &report); err != nil {
		return measurement{}, fmt.Errorf("henge bench: %w\n%s", errors.Join(runErr, err), &stderr)
	}
	p := report.toMeasurement()
	if runErr != nil && p.Failed == 0 {
		return p, fmt.Errorf("henge bench: %w\n%s", runErr, &stderr)
	}
	return p, nil
}

// benchArgs returns the arguments with which "henge bench" runs a load.
func benchArgs(s nodeConfig, l load) []string {
	args := []string{
		"bench", "--output=json", "--bucket=" + l.bucket, "--keys-by=uniform",
		fmt.Sprint("--keys=", l.Keys), fmt.Sprint("--size=", l.Size), fmt.Sprint("--clients=", l.Clients), fmt.Sprint("--rate=", l.Rate),
		fmt.Sprint("--seed=", l.Seed), fmt.Sprint("--warm-up=", l.WarmUp), fmt.Sprint("--duration=", l.Duration),
	}
	byReadShare := map[int]string{0: "--mix=put", 50: "--mix=mixed", 95: "--workload=b", 100: "--mix=get"}
	args = append(args, byReadShare[l.Workload.Shares[loadgen.Get]])

	if l.kind == embeddedNode {
		return append(args, "--embedded")
	}
	if l.kind == plainHTTP {
		args = append(args, "--target=http")
	}
	return append(args, "--no-fill", "--url=http://"+strings.Join(s.addrs(clientPort), ",http://"))
}

// benchReport is a part of the JSON output of "henge bench".
type benchReport struct {
	Rate      float64         `json:"per_second"`
	Unsent    int64           `json:"unsent"`
	Processes []loadgen.Usage `json:"processes"` // the load generator is first
	Verbs     []struct {
		Count  int64            `json:"count"`
		P50    float64          `json:"p50_us"`
		P99    float64          `json:"p99_us"`
		Errors map[string]int64 `json:"errors"`
	} `json:"verbs"`
}

// toMeasurement returns the rate, the CPU, the failures, and the latency of the most frequent operation.
func (r benchReport) toMeasurement() measurement {
	p := measurement{Rate: r.Rate, Failed: r.Unsent}
	var maxRequests int64
	maxFailures := r.Unsent
	if r.Unsent > 0 {
		p.Failure = unsentFailure
	}

	for _, verb := range r.Verbs {
		if verb.Count > maxRequests {
			maxRequests = verb.Count
			p.P50 = verb.P50
			p.P99 = verb.P99
		}
		for kind, n := range verb.Errors {
			p.Failed += n
			if n > maxFailures {
				maxFailures = n
				p.Failure = kind
			}
		}
	}

	for i, u := range r.Processes {
		switch {
		case u.Error != "":
			p.Unmeasured = u.Error
		case i == 0:
			p.CPULoad = u.CPU
		default:
			p.CPUNodes += u.CPU
		}
	}
	return p
}

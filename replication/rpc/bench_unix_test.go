//go:build unix

package rpc

import (
	"context"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// BenchmarkCall runs 64 callers that exchange 1 KiB each way over loopback. cpu-µs/call is the user and system time of
// both sides.
func BenchmarkCall(b *testing.B) {
	server := must.Get(New(Options{Self: func() Hello { return Hello{Node: 2} }}))(b)
	defer func() { _ = server.Close() }()
	server.Handle(methodEcho, Inline, func(_ context.Context, r *Request) ([]byte, error) { return r.Body, nil })
	l := must.Get(TCP{}.Listen("127.0.0.1:0"))(b)
	server.Serve(l)
	client := must.Get(New(Options{Self: func() Hello { return Hello{Node: 1} }}))(b)
	defer func() { _ = client.Close() }()
	const callers = 64
	body := make([]byte, 1024)
	to := Target{ID: 2, Addr: l.Addr().String()}
	work := make(chan struct{}, callers)
	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			for range work {
				if _, err := client.Call(b.Context(), to, Call{Method: methodEcho, Body: body, Within: time.Second}); err != nil {
					b.Error(err)
				}
			}
		})
	}
	b.ReportAllocs()
	before := cpuTime(b)
	for b.Loop() {
		work <- struct{}{}
	}
	close(work)
	all.Wait()
	b.ReportMetric(float64((cpuTime(b)-before).Nanoseconds())/1e3/float64(b.N), "cpu-µs/call")
}

// cpuTime returns the user and system time of this process.
func cpuTime(b *testing.B) time.Duration {
	b.Helper()
	var usage syscall.Rusage
	must.Do(b, syscall.Getrusage(syscall.RUSAGE_SELF, &usage))
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

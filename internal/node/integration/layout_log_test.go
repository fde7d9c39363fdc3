package integration

import (
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

// lineLog collects the lines of a slog.TextHandler.
type lineLog struct {
	mu    sync.Mutex
	lines []string
}

func (l *lineLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lines = append(l.lines, string(p))
	return len(p), nil
}

// take returns the lines since the previous call.
func (l *lineLog) take() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	lines := l.lines
	l.lines = nil
	return lines
}

// At level Info, a layout change writes only a few lines on each member, which name the nodes that have come or gone.
func TestLayoutLog_NamesMembers(t *testing.T) {
	must.SkipUnlessLong(t)
	const maxLines = 15
	synctest.Test(t, func(t *testing.T) {
		memory := henge.NewMemory(3)
		var nodes []*henge.Node
		var logs []*lineLog
		for i := range 5 {
			log := &lineLog{}
			o := henge.Options{Partitions: 64, CacheBytes: 1 << 20, Logger: slog.New(slog.NewTextHandler(log, nil))}
			node := must.Get(memory.Open(t.Context(), fmt.Sprint("n", i+1), o))(t)
			defer node.Close() //nolint:errcheck // the test closes one node early
			nodes = append(nodes, node)
			logs = append(logs, log)
			time.Sleep(5 * time.Second) // so that the first three form the cluster
		}

		change := func(step request.LayoutStep, want ...string) {
			t.Helper()
			ctx := t.Context()
			for _, log := range logs {
				log.take()
			}
			must.Do(t, nodes[0].Stage(ctx, step))
			must.Do(t, nodes[0].Apply(ctx, must.Get(nodes[0].Plan(ctx))(t).Hash))
			time.Sleep(time.Minute)

			for i, log := range logs[:3] {
				lines := log.take()
				if len(lines) > maxLines {
					t.Errorf("%s %s: n%d has logged %d lines, want at most %d", step.Verb, step.Node, i+1, len(lines), maxLines)
				}
				for _, message := range append(want, "layout change finished") {
					matches := slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return !strings.Contains(line, message) })
					if len(matches) != 1 {
						t.Errorf("%s %s: n%d has logged %s %d times:\n%s", step.Verb, step.Node, i+1, message, len(matches), strings.Join(lines, ""))
					}
				}
			}
		}

		change(request.LayoutStep{Verb: ring.VerbAdd, Node: "n4"}, "added=n4")
		change(request.LayoutStep{Verb: ring.VerbReplace, Node: "n4", With: "n5"}, "added=n5", "leaving=n4", "removed=n4")

		must.Do(t, nodes[4].Close())
		time.Sleep(5 * time.Second)
		change(request.LayoutStep{Verb: ring.VerbRemove, Node: "n5", Expel: true}, "expelled=n5", "removed=n5")
	})
}

package backup

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/hengedb/henge/internal/humanize"
	"github.com/hengedb/henge/replication/request"
)

// A change feed waits indefinitely for a key that its node cannot read, and its heartbeats keep the client from failing
// over. Other nodes may well be able to read that key. For example, a node behind an MTU black hole can neither get its own
// large proposal chosen nor ignore it, whereas the other replicas form a majority without it.

const (
	// feedIdleTimeout is how long a feed may deliver nothing before another node takes over. It allows for several reads
	// that time out.
	feedIdleTimeout = 20 * time.Second
	// maxFeedFailovers is enough to get past one impaired node, whichever the client had chosen.
	maxFeedFailovers = 2
)

var errFeedIdle = errors.New("the change feed makes no progress")

// changes is Keys.Changes, except that it resumes through other members if the feed makes no progress.
func (b *bucketBackup) changes(ctx context.Context, o request.ChangeOptions) iter.Seq2[request.Event, error] {
	return func(yield func(request.Event, error) bool) {
		f := resumableFeed{options: o, yield: yield}
		err := f.read(ctx, b.keys, feedIdleTimeout)
		for errors.Is(err, errFeedIdle) {
			if b.resumeOnOtherMembers(ctx, &f) {
				return
			}

			// Nodes may have failed since the backup began.
			if view, err := fetchView(ctx, b.cluster); o.UntilNow && err == nil && view.lacksChangeLogs() {
				yield(request.Event{}, errLogsUnavailable)
				return
			}

			// The cluster may be down, or the listing may be skipping millions of tombstones, so wait for it.
			b.reportUnreadable(ctx)
			err = f.read(ctx, b.keys, stallTimeout)
		}
		if err != nil {
			yield(request.Event{}, err)
		}
	}
}

// resumeOnOtherMembers reports whether a direct connection to another member has completed the feed. An error that is not
// specific to such a connection occurs again on the backup's own.
func (b *bucketBackup) resumeOnOtherMembers(ctx context.Context, f *resumableFeed) bool {
	// The view may come from the impaired node, to which healthy members seem down.
	others := b.view.otherLiveMembers()
	others = append(others, slices.DeleteFunc(slices.Clone(b.view.status().Members), b.view.isUp)...)

	return slices.ContainsFunc(others[:min(len(others), maxFeedFailovers)], func(m request.MemberStatus) bool {
		err := b.cluster.WithMember(m, func(n Node) error {
			b.warn(fmt.Sprintf("%v; continuing through %s", errFeedIdle, m.Name))
			return f.read(ctx, n.Keys(b.settings.Name), feedIdleTimeout)
		})
		return err == nil
	})
}

// reportUnreadable looks for the cause of an idle feed with a short scan, which returns the errors that a feed retries.
func (b *bucketBackup) reportUnreadable(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, feedIdleTimeout)
	defer cancel()

	b.stallCause = nil
	for _, err := range b.keys.Scan(ctx, request.ScanOptions{Values: true, AnyOrder: true, R: b.readQuorum}) {
		if err != nil && ctx.Err() == nil {
			b.stallCause = err
			b.warn(fmt.Sprintf("%v, and is being retried: %v", errFeedIdle, err))
		}
	}
}

func (b *bucketBackup) warn(text string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.Notify(fmt.Sprintf("warning: bucket %s: %s", b.settings.Name, humanize.EscapeUnprintable(text)))
}

// resumableFeed is a feed that several nodes can serve in turn.
type resumableFeed struct {
	options request.ChangeOptions // Since is the cursor of the last event
	yield   func(request.Event, error) bool
}

// read passes on events until the feed ends or its consumer stops. It returns errFeedIdle if the first event takes longer
// than firstTimeout, or a later one longer than feedIdleTimeout.
func (f *resumableFeed) read(ctx context.Context, keys Keys, firstTimeout time.Duration) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	idle := time.AfterFunc(firstTimeout, func() { cancel(errFeedIdle) })
	defer idle.Stop()

	for event, err := range keys.Changes(ctx, f.options) {
		if err != nil && errors.Is(context.Cause(ctx), errFeedIdle) {
			return errFeedIdle
		}
		if err != nil {
			return err
		}

		idle.Stop() // a slow upload of the backup is not the node's fault
		f.options.Since = event.Cursor
		if !f.yield(event, nil) {
			return nil
		}
		idle.Reset(feedIdleTimeout)
	}
	return nil
}

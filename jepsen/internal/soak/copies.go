package soak

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/hengedb/henge/cmd/henge/backup"
	"github.com/hengedb/henge/replication/request"
)

// catchUpTimeout is far longer than the feed's consumer needs once the writes have stopped.
const catchUpTimeout = 5 * time.Minute

// feedCopy is a change feed consumer's copy of the first bucket's live keys.
type feedCopy struct {
	cursor    string
	counts    map[string]int
	changedAt map[string]time.Time // includes deleted keys, because events can arrive out of order
}

func (r *run) followFeed(ctx context.Context) error {
	return r.consumeFeed(ctx, request.ChangeOptions{UntilNow: r.FeedInterval > 0})
}

// consumeFeed resumes the feed, and applies its events until it ends.
func (r *run) consumeFeed(ctx context.Context, o request.ChangeOptions) error {
	o.Since = cmp.Or(r.feed.cursor, request.SinceStart)
	o.Prefix = livePrefix
	o.Values = true

	for event, err := range r.writers[0].bucket.Changes(ctx, o) {
		if err != nil {
			return fmt.Errorf("follow the change feed: %w", err)
		}
		r.events.Add(1)
		if event.Reset {
			r.resets.Add(1)
		}
		r.feed.apply(event)
	}
	return nil
}

func (c *feedCopy) apply(event request.Event) {
	if event.Reset || c.counts == nil {
		c.counts = make(map[string]int)
		c.changedAt = make(map[string]time.Time)
	}
	c.cursor = event.Cursor
	if event.Key == "" || event.At.Before(c.changedAt[event.Key]) {
		return
	}

	c.changedAt[event.Key] = event.At
	if event.Deleted {
		delete(c.counts, event.Key)
	} else {
		c.counts[event.Key] = countOf(event.Value)
	}
}

// checkFeed lets the consumer catch up, and checks its copy.
func (r *run) checkFeed(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	if err := r.consumeFeed(ctx, request.ChangeOptions{UntilNow: true}); err != nil {
		return err
	}
	return r.writers[0].compare("the feed's consumer", r.feed.counts)
}

// backUp adds a restore point, and prunes those that are older than the grace period.
func (r *run) backUp(ctx context.Context) error {
	o := backup.Options{Keep: r.Grace}
	for _, w := range r.writers {
		o.Buckets = append(o.Buckets, w.name)
	}

	if _, err := backup.Create(ctx, backup.Remote(r.Client), r.BackupDir, o); err != nil {
		return fmt.Errorf("back up: %w", err)
	}
	r.backups.Add(1)
	return nil
}

// checkBackup takes a last backup, restores it into new buckets, and checks those.
func (r *run) checkBackup(ctx context.Context) error {
	if err := r.backUp(ctx); err != nil {
		return err
	}

	for _, w := range r.writers {
		o := backup.RestoreOptions{Buckets: []string{w.name}, As: w.name + "-restored"}
		if err := backup.Restore(ctx, backup.Remote(r.Client), r.BackupDir, o); err != nil {
			return fmt.Errorf("restore %s: %w", w.name, err)
		}
		if err := w.checkBucket(ctx, o.As); err != nil {
			return err
		}
	}
	return nil
}

package dev

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/hengedb/henge/replication/request"
)

// Probes are frequent enough for interactive use and still cheap. A node is reported as unresponsive only after several
// consecutive misses, because a single slow response is normal on a busy laptop.
const (
	probeInterval   = 500 * time.Millisecond
	probeTimeout    = 400 * time.Millisecond
	maxMissedProbes = 4
)

type healthState int

const (
	starting healthState = iota // no successful probe yet
	up
	unresponsive // probes fail, but the process is not known to have exited
	dead         // the process has exited
)

// nodeHealth tracks the state of one node across probes.
type nodeHealth struct {
	health healthState
	misses int
	since  time.Time // when the node exited or became unresponsive
}

func (w *nodeHealth) markDead(now time.Time) { *w = nodeHealth{health: dead, since: now} }

// recordProbe records a probe result, where nil means ready. If the state changed in a way worth reporting, it returns
// Recovered or Unresponsive with a description.
func (w *nodeHealth) recordProbe(probeErr error, now time.Time) (EventKind, string) {
	if probeErr == nil {
		before := *w
		*w = nodeHealth{health: up}
		switch before.health {
		case dead:
			return Recovered, fmt.Sprintf("is back, started by hand %s after it died", downtime(before.since, now))
		case unresponsive:
			return Recovered, fmt.Sprintf("is responding again after %s", downtime(before.since, now))
		}
		return "", ""
	}
	w.misses++
	if w.health != up || w.misses < maxMissedProbes {
		return "", ""
	}
	*w = nodeHealth{health: unresponsive, since: now}
	return Unresponsive, fmt.Sprintf("is not ready: %v", probeErr)
}

func downtime(since, now time.Time) time.Duration {
	return now.Sub(since).Round(100 * time.Millisecond)
}

// probeReady returns nil if the node at url reports that it is ready.
func probeReady(ctx context.Context, c *http.Client, url string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, probeTimeout, errors.New("readiness probe timed out"))
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url+"/readyz", nil)
	if err != nil {
		return err
	}

	resp, err := c.Do(req)
	if err != nil {
		if cause := context.Cause(ctx); cause != nil {
			return cause
		}
		return err
	}
	defer resp.Body.Close() //nolint:errcheck // read-only

	body, err := io.ReadAll(io.LimitReader(resp.Body, 1<<10))
	if err != nil || resp.StatusCode == http.StatusOK {
		return err
	}

	// The endpoint responds in plain text, so the errors can be recognized only by their messages.
	if text := string(body); strings.Contains(text, request.ErrLeft.Error()) || strings.Contains(text, request.ErrExpelled.Error()) {
		return request.ErrLeft // expelled or left: either way the node is no longer a member
	}
	return fmt.Errorf("readiness probe returned %s: %s", resp.Status, strings.TrimSpace(string(body)))
}

package sim

import (
	"context"
	"fmt"

	"github.com/hengedb/henge"
)

// A cluster begins at the highest format level that its members announce, and the level never falls. For
// Options.HoldLevel, they therefore announce an older one until the cluster has the setting.

// setMaxLevel caps the format level that processes announce. 0 removes the cap.
func (t *Table) setMaxLevel(level int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.maxLevel = level
}

func (l *Lab) holdFormatLevel(ctx context.Context) error {
	if l.opts.HoldLevel == 0 {
		return nil
	}

	_, err := l.nodes[0].Process().SetSettings(ctx, func(settings henge.Settings) (henge.Settings, error) {
		settings.HoldLevel = l.opts.HoldLevel
		return settings, nil
	})
	if err != nil {
		return fmt.Errorf("hold the format level: %w", err)
	}

	l.Table.setMaxLevel(0)
	return nil
}

package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	// evictionInterval is short enough that the page cache holds only a few percent of the data.
	evictionInterval = time.Second
	// evictionSteps spreads the files over the interval, as a kernel that is short of memory reclaims continuously. Evicting
	// all at once took the cores for up to 70 ms, and caused half of the slowest 1% of the requests.
	evictionSteps = 100
)

// withoutPageCache calls measure while it keeps evicting the cluster's sstables and the probe's file from the page cache.
// Otherwise the kernel would hold all data in the machine's spare memory.
func (m *catalogueRun) withoutPageCache(ctx context.Context, measure func(context.Context) error) error {
	group, ctx := errgroup.WithContext(ctx)
	evicting, stopEvicting := context.WithCancel(ctx)
	group.Go(func() error {
		defer stopEvicting()
		return measure(ctx)
	})
	group.Go(func() error {
		for evicting.Err() == nil {
			tables, err := m.cluster.listTables()
			if err := errors.Join(err, evictSpread(append(tables, m.probePath()), evictFile)); err != nil {
				return err
			}
		}
		return nil
	})
	return group.Wait()
}

// listTables returns the paths of the nodes' sstables.
func (c *cluster) listTables() (paths []string, err error) {
	err = c.walkData(func(path string, _ fs.DirEntry) error {
		if filepath.Ext(path) == ".sst" {
			paths = append(paths, path)
		}
		return nil
	})
	return paths, err
}

// evictSpread calls evict once for each path, evenly over evictionInterval.
func evictSpread(paths []string, evict func(path string) error) (err error) {
	began := time.Now()
	for step := range evictionSteps {
		for _, path := range paths[step*len(paths)/evictionSteps : (step+1)*len(paths)/evictionSteps] {
			err = errors.Join(err, evict(path))
		}
		time.Sleep(time.Until(began.Add(time.Duration(step+1) * evictionInterval / evictionSteps)))
	}
	return err
}

func evictFile(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return ignoreNotExist(err)
	}
	return errors.Join(evictPages(f.Fd()), f.Close())
}

// ignoreNotExist ignores that a running node has deleted a file.
func ignoreNotExist(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

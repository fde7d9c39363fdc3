package main

import (
	"context"
	"errors"
	"sync/atomic"
	"time"
)

// The retry policy that all systems get during a failover, so that the result does not depend on their clients' defaults.
const (
	attemptTimeout = 500 * time.Millisecond
	retryPause     = 50 * time.Millisecond
)

// retryingTarget repeats a failed request, each time through its next client, until the request's context is done.
type retryingTarget struct {
	clients []target
	counter atomic.Uint64
}

// openRetrying opens the system's client. Only Henge's routes requests by key; the others are opened once per node, so
// that a retry never goes to the node that has just failed.
func openRetrying(ctx context.Context, c *cluster) (*retryingTarget, error) {
	configs := []nodeConfig{c.config}
	if !c.sys.isHenge() {
		configs = nil
		for i := range nodes {
			configs = append(configs, c.config.onlyNode(i))
		}
	}

	r := &retryingTarget{}
	for _, config := range configs {
		t, err := c.sys.open(ctx, config)
		if err != nil {
			return nil, errors.Join(err, r.Close())
		}
		r.clients = append(r.clients, timeoutTarget{t, attemptTimeout})
	}
	return r, nil
}

func (r *retryingTarget) Get(ctx context.Context, key string) error {
	return r.retry(ctx, func(t target) error { return t.Get(ctx, key) })
}

func (r *retryingTarget) Put(ctx context.Context, key string, value []byte) error {
	return r.retry(ctx, func(t target) error { return t.Put(ctx, key, value) })
}

func (r *retryingTarget) retry(ctx context.Context, attempt func(target) error) error {
	for i := r.counter.Add(1); ; i++ {
		err := attempt(r.clients[i%uint64(len(r.clients))])
		if err == nil {
			return nil
		}

		select {
		case <-time.After(retryPause):
		case <-ctx.Done():
			return err
		}
	}
}

func (r *retryingTarget) Close() (err error) {
	for _, t := range r.clients {
		err = errors.Join(err, t.Close())
	}
	return err
}

// timeoutTarget limits the duration of each request.
type timeoutTarget struct {
	target
	timeout time.Duration
}

func (t timeoutTarget) Get(ctx context.Context, key string) error {
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	return t.target.Get(ctx, key)
}

func (t timeoutTarget) Put(ctx context.Context, key string, value []byte) error {
	ctx, cancel := context.WithTimeout(ctx, t.timeout)
	defer cancel()
	return t.target.Put(ctx, key, value)
}

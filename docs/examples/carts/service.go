//go:build unix

package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/cmd/henge/backup"
)

const (
	backupInterval  = time.Hour
	backupRetention = 30 * 24 * time.Hour
	headerTimeout   = 10 * time.Second
	shutdownTimeout = 20 * time.Second // follows shutdownWait, and leaves time for Close within a further 30 seconds
)

type config struct {
	dataDir      string
	backupDir    string        // empty for no backups
	shutdownWait time.Duration // how long close may wait for the other copies; zero for not at all
	node         henge.Options
}

// service is one copy of the service: an HTTP server and the node that it embeds.
type service struct {
	config   config
	node     *henge.Node
	listener net.Listener
	server   *http.Server
}

// openService opens the node. The caller must call serve, which takes over the listener, and then close.
func openService(ctx context.Context, c config, listener net.Listener) (*service, error) {
	registry := prometheus.NewRegistry()
	registry.MustRegister(collectors.NewGoCollector())
	c.node.Registerer = registry
	c.node.PathPrefix = "/henge"

	node, err := henge.Open(ctx, c.dataDir, c.node)
	if err != nil {
		return nil, err
	}

	mux := newCartMux(node.Bucket(cartBucket), c.node.Logger)
	mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
	mux.HandleFunc("GET /livez", func(http.ResponseWriter, *http.Request) {})
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := node.CheckJoined(); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, r *http.Request) {
		if err := checkServing(r.Context(), node); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})

	server := &http.Server{Handler: mux, ReadHeaderTimeout: headerTimeout}
	node.Attach(server) // serves the console and the API below the path prefix
	return &service{config: c, node: node, listener: listener, server: server}, nil
}

// checkServing is the probe for a load balancer. Unlike CheckJoined alone, it fails while this copy is cut off.
func checkServing(ctx context.Context, node *henge.Node) error {
	if err := node.CheckJoined(); err != nil {
		return err
	}

	// The read needs a quorum, as a request for a cart does, even if the key does not exist.
	_, err := node.Bucket(cartBucket).Get(ctx, "probe", henge.ReadOptions{Timeout: time.Second})
	if henge.IsAbsent(err) {
		return nil
	}
	return err
}

// serve handles requests until ctx is done, the node fails, or it has left the cluster after a signal on leave.
func (s *service) serve(ctx context.Context, leave <-chan os.Signal) error {
	err := s.node.Ready(ctx)
	if err == nil {
		err = createCartBucket(ctx, s.node)
	}
	if err != nil {
		return errors.Join(fmt.Errorf("start: %w", err), s.listener.Close())
	}

	// Backups must end before the node is closed.
	var backups sync.WaitGroup
	defer backups.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if s.config.backupDir != "" {
		backups.Go(func() { s.backUpPeriodically(ctx) })
	}

	serverErr := make(chan error, 1)
	go func() { serverErr <- s.server.Serve(s.listener) }()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-s.node.Done():
			return s.node.Err()
		case err := <-serverErr:
			return err
		case <-leave:
			err := s.node.Leave(ctx)
			if err == nil {
				return nil
			}
			s.config.node.Logger.Error("cannot leave the cluster", "error", err)
		}
	}
}

func (s *service) backUpPeriodically(ctx context.Context) {
	log := s.config.node.Logger
	o := backup.Options{Keep: backupRetention, Notify: func(text string) { log.Warn("backup warning", "text", text) }}
	for ctx.Err() == nil {
		if _, err := backup.Create(ctx, backup.Embedded(s.node), s.config.backupDir, o); err != nil {
			log.Error("backup failed", "error", err)
		}

		select {
		case <-time.After(backupInterval):
		case <-ctx.Done():
		}
	}
}

// close announces the shutdown, finishes the requests that the server has accepted, and only then closes the node.
func (s *service) close() error {
	ctx, cancel := context.WithTimeout(context.Background(), s.config.shutdownWait+shutdownTimeout)
	defer cancel()

	// Kubernetes continues a rollout although another pod is down, so keep serving while the cluster needs this node.
	var waitErr error
	if s.config.shutdownWait > 0 {
		waitCtx, cancelWait := context.WithTimeout(ctx, s.config.shutdownWait)
		defer cancelWait()
		waitErr = s.node.AwaitSafeToStop(waitCtx)
	}

	drainErr := s.node.Drain(ctx) // with LeaveOnShutdown, this hands over the node's data
	shutdownErr := s.server.Shutdown(ctx)
	return errors.Join(waitErr, drainErr, shutdownErr, s.node.Close())
}

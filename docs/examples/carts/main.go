//go:build unix

// Carts is a complete service that embeds Henge. Its copies form a cluster, and each accepts changes to any shopping
// cart, also while another is down. To run three on one machine:
//
//	henge secret new > secret
//	for i in 1 2 3; do
//		carts -name shop-$i -data shop-$i -secret-file secret -listen 127.0.0.1:808$i \
//			-http 127.0.0.1:75${i}0 -rpc 127.0.0.1:75${i}1 -gossip 127.0.0.1:75${i}2 \
//			-join 127.0.0.1:7512,127.0.0.1:7522,127.0.0.1:7532 &
//	done
//	curl -X PUT '127.0.0.1:8081/carts/alice/line-1?item=apple&quantity=2'
//	curl 127.0.0.1:8082/carts/alice
//	henge status --url https://127.0.0.1:7510 --secret-file secret
//
// A fourth copy with the same -join is added automatically. SIGTERM stops a copy for a restart, and SIGUSR1 removes it
// from the cluster first. To run it on Kubernetes, see docs/embedded-service.md.
package main

import (
	"context"
	"errors"
	"flag"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"

	"github.com/hengedb/henge"
)

func main() {
	if err := run(); err != nil {
		slog.Error("service failed", "error", err)
		os.Exit(1) //nolint:forbidigo // this is a command
	}
}

func run() error {
	c := config{node: henge.Options{AutoManage: true, Logger: slog.Default()}}
	flag.StringVar(&c.dataDir, "data", "", "data directory")
	flag.StringVar(&c.backupDir, "backup", "", "directory for hourly backups of the whole cluster; set it on one copy")
	listen := flag.String("listen", "127.0.0.1:8080", "address of the service, with /metrics, /livez, /readyz, /healthz and /henge/")
	flag.StringVar(&c.node.Name, "name", "", "name of this copy")
	flag.StringVar(&c.node.SecretFile, "secret-file", "", "file with the cluster secret")
	flag.StringVar(&c.node.HTTP, "http", "127.0.0.1:7420", "address for the henge command")
	flag.StringVar(&c.node.RPC, "rpc", "127.0.0.1:7421", "address for requests from other copies")
	flag.StringVar(&c.node.Gossip, "gossip", "127.0.0.1:7422", "address for gossip")
	flag.DurationVar(&c.shutdownWait, "wait-on-shutdown", 0, "how long to keep serving after SIGTERM while the cluster needs this copy")
	flag.BoolVar(&c.node.LeaveOnShutdown, "leave-on-shutdown", false, "hand over the data at SIGTERM, for a directory that does not outlive the process")
	join := flag.String("join", "", "comma-separated gossip addresses of the first three copies, or one name that resolves to all copies")
	flag.Parse()

	if *join == "" {
		return errors.New("-join is missing; see -help")
	}
	c.node.Join = strings.Split(*join, ",")
	c.node.Expect = 3

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	leave := make(chan os.Signal, 1)
	signal.Notify(leave, syscall.SIGUSR1)

	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", *listen)
	if err != nil {
		return err
	}
	s, err := openService(ctx, c, listener)
	if err != nil {
		return errors.Join(err, listener.Close())
	}
	return errors.Join(s.serve(ctx, leave), s.close())
}

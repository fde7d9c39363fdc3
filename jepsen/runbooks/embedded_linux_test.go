//go:build long

package runbooks

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/jepsen/cluster"
)

// embeddedName is the name under which the test binary runs as a program that embeds a node.
const embeddedName = "embedded"

func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != embeddedName {
		os.Exit(cluster.Main(m))
	}
	if err := runEmbedded(os.Args[1:]); err != nil {
		_, _ = fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// embeddedProgram returns the path of that program, for host.install.
func embeddedProgram(t *testing.T) string {
	path := filepath.Join(t.TempDir(), embeddedName)
	must.Do(t, os.Symlink(must.Get(os.Executable())(t), path))
	return path
}

// runEmbedded runs a node until SIGTERM. Its flags are those of "henge serve", and the other options have their defaults.
func runEmbedded(args []string) error {
	var o henge.Options
	flags := flag.NewFlagSet(embeddedName, flag.ContinueOnError)
	dir := flags.String("data", "", "")
	handlerAddr := flags.String("handler", "", "address of the program's own server, which serves Node.Handler")
	flags.StringVar(&o.HTTP, "http", "127.0.0.1:7420", "")
	flags.StringVar(&o.RPC, "rpc", "127.0.0.1:7421", "")
	flags.StringVar(&o.Gossip, "gossip", "127.0.0.1:7422", "")
	flags.StringVar(&o.Redis, "redis", "", "")
	flags.StringVar(&o.SecretFile, "secret-file", "", "")
	flags.BoolVar(&o.Init, "init", false, "")
	flags.BoolVar(&o.Insecure, "insecure", false, "")
	flags.BoolVar(&o.RequireSecret, "require-secret", false, "")
	if err := flags.Parse(args); err != nil {
		return err
	}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()

	// Listen first, so that the port is open once the node is ready.
	var listener net.Listener
	if *handlerAddr != "" {
		var err error
		listener, err = new(net.ListenConfig).Listen(ctx, "tcp", *handlerAddr)
		if err != nil {
			return err
		}
	}

	node, err := henge.Open(ctx, *dir, o)
	if err != nil {
		return err
	}
	if listener == nil {
		<-ctx.Done()
		return node.Close()
	}

	server := &http.Server{Handler: trustRealIP(node.Handler()), ReadHeaderTimeout: time.Minute}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
		return errors.Join(err, node.Close())
	}
	return node.Close()
}

// trustRealIP is the usual middleware for a reverse proxy: it takes the client's address from a header.
func trustRealIP(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if addr := r.Header.Get("X-Real-IP"); addr != "" {
			r.RemoteAddr = addr
		}
		next.ServeHTTP(w, r)
	})
}

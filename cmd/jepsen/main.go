package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"

	"github.com/hengedb/henge/cmd/internal/timerslack"
	"github.com/hengedb/henge/jepsen"
)

func main() {
	timerslack.Relax()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	code := jepsen.Main(ctx)
	stop()
	os.Exit(code)
}

package jepsen

import (
	"context"
	"os"

	"github.com/hengedb/henge/jepsen/internal/cli"
)

// Main runs the command jepsen with the arguments of this process, and returns its exit code.
func Main(ctx context.Context) int { return cli.Run(ctx, os.Args[1:], os.Stdout, os.Stderr) }

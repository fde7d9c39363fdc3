//go:build !linux

package loadgen

import "context"

func newPreciseTimer(ctx context.Context) timer { return newRuntimeTimer(ctx) }

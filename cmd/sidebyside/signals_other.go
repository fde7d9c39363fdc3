//go:build !unix

package main

import "os"

// These are never sent, because failovers are measured only on Linux.
var freezeSignal, resumeSignal os.Signal

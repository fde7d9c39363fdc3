//go:build !linux

package disk

import "os"

// canShrink reports whether exclusiveSize is implemented on this platform.
const canShrink = false

func exclusiveSize(*os.File) int64 { return 0 }

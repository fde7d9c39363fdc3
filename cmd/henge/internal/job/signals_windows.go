package job

import "os"

// ForwardedSignals returns no signals, because Windows cannot send any.
func ForwardedSignals() []os.Signal { return nil }

// IsForeground returns true, because Ctrl-C reaches all processes of a console.
func IsForeground() bool { return true }

package job

import "os"

// ForwardedSignals returns no signals, because Windows cannot send any.
func ForwardedSignals() []os.Signal { return nil }

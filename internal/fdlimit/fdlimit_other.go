//go:build !unix

package fdlimit

// Get returns 0, because the limit is unknown on this platform.
func Get() int { return 0 }

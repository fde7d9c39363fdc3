//go:build long

package updatequeue

// SetMaxBytes changes the limit that New was given.
func (qs *Queues) SetMaxBytes(maxBytes int) { qs.maxBytes = maxBytes }

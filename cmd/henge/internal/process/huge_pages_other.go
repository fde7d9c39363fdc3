//go:build !linux

package process

// UseHugePages does nothing, because only Linux provides transparent huge pages on request.
func UseHugePages() {}

//go:build !cgo

package process

// cacheOffHeap is 0 because, without cgo, Pebble allocates its cache on the Go heap.
const cacheOffHeap = 0

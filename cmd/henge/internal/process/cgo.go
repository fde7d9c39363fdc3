//go:build cgo

package process

// cacheOffHeap is 1 because, with cgo, Pebble allocates its cache outside the Go heap.
const cacheOffHeap = 1

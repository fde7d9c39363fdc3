package sim

import "time"

// mix64 is the splitmix64 finalizer, in which every input bit affects every output bit.
func mix64(x uint64) uint64 {
	x += 0x9e3779b97f4a7c15
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// hashParts derives a pseudorandom number from the identity of an event. Unlike with a shared generator, the result
// depends neither on goroutine scheduling nor on which other events have occurred.
func hashParts(parts ...uint64) uint64 {
	var x uint64
	for _, part := range parts {
		x = mix64(x ^ part)
	}
	return x
}

// hashString converts a name to an input for hashParts or a generator seed.
func hashString(s string) uint64 {
	var x uint64
	for i := range len(s) {
		x = mix64(x ^ uint64(s[i]))
	}
	return x
}

// durationBelow maps a hash to the range [0, d).
func durationBelow(hash uint64, d time.Duration) time.Duration {
	if d <= 0 {
		return 0
	}
	return time.Duration(hash % uint64(d))
}

// nowNanos returns the current time, to identify an event in hashParts. Virtual time is exactly reproducible, and
// unlike an event counter it does not change all later hashes when one event is added.
func nowNanos() uint64 { return uint64(time.Now().UnixNano()) }

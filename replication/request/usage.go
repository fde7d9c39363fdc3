package request

// Usage reports the size and traffic of buckets.
type Usage struct {
	// Estimated is set while a replica is unreachable or still counting. Keys and Bytes are then extrapolated.
	Estimated bool          `json:"estimated"`
	Coverage  float64       `json:"coverage"` // the share of the partitions' replicas that was counted; at 0, sizes are unknown
	Buckets   []BucketUsage `json:"buckets"`  // sorted by name
}

// BucketUsage is the size and traffic of one bucket. Without a quota, expired values may count until their space is
// reclaimed.
type BucketUsage struct {
	Name       string `json:"name"`                  // the bucket's name
	Keys       int64  `json:"keys"`                  // the keys that have a value
	Bytes      int64  `json:"bytes"`                 // one copy of those keys with their values and metadata, uncompressed
	Requests   int64  `json:"requests"`              // reads and writes of keys, since each node started
	Errors     int64  `json:"errors"`                // failed requests, except missing keys and failed preconditions
	QuotaBytes int64  `json:"quota_bytes,omitempty"` // the size from which puts fail with ErrQuotaExceeded; 0 means no limit
	Indexes    int    `json:"indexes,omitempty"`     // the number of its secondary indexes

	// SizeUnknown is set if no replica of some partition has finished counting, and too few of the bucket's keys have been
	// counted to extrapolate Keys and Bytes from them.
	SizeUnknown bool `json:"size_unknown,omitempty"`
}

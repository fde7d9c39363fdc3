package wire

// Claims says whether a bucket has the claims of kv.Unique, and for which records.
type Claims struct {
	Exist   bool   `json:"exist"`
	Records string `json:"records,omitempty"` // the bucket of the records; if empty, it may be any linearizable one
}

// ClaimsPath returns the path that describes the claims in a bucket.
func ClaimsPath(bucket string) (path, raw string) { return bucketSubpath(bucket, "/claims", "") }

package message

import "github.com/hengedb/henge/replication/rpc"

// These methods carry several requests of another method. The request and the response are both sequences of
// length-prefixed messages, as SplitLengthPrefixed reads them. An empty response asks the sender to repeat that request alone.
const (
	MethodJoinUnit    rpc.Method = 40 // requests of MethodJoin
	MethodForwardUnit rpc.Method = 41 // puts of MethodForward, all to one bucket
	// MethodReadUnit carries requests of MethodRead, without GC epochs or digests. Each response is a fingerprint, followed
	// by the object if there is one and NoValue is not set.
	MethodReadUnit rpc.Method = 42
)

// FingerprintLen is the length of a fingerprint: the digest of a replica's object, and the partition's raised GC epoch,
// which differs on a replica that was rolled back.
const FingerprintLen = 16 + 16

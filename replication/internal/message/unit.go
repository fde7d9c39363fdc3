package message

import "github.com/hengedb/henge/replication/rpc"

// These methods carry several requests of another method, and require format level 5. The request and the response are
// both sequences of length-prefixed messages, as SplitJoinBatch reads them. An empty response asks the sender to repeat
// that request alone.
const (
	MethodJoinUnit    rpc.Method = 40 // requests of MethodJoin
	MethodForwardUnit rpc.Method = 41 // puts of MethodForward, all to one bucket
)

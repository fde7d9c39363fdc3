package message

import "github.com/hengedb/henge/replication/rpc"

// MethodBulkRate asks a node for the rate of bulk work that its clients tolerate. The response is that rate in bytes
// per second, as 8 bytes.
const MethodBulkRate rpc.Method = 24

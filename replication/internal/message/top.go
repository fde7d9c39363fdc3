package message

import "github.com/hengedb/henge/replication/rpc"

// MethodTop makes a node sample its clients' requests for a few seconds, and respond with the busiest keys and clients
// as JSON. It requires format level 5.
const MethodTop rpc.Method = 31

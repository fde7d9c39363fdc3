package message

import "github.com/hengedb/henge/replication/rpc"

// MethodTop makes a node sample its clients' requests for a few seconds, and respond with the busiest keys and clients
// as JSON.
const MethodTop rpc.Method = 31

package message

import "github.com/hengedb/henge/replication/rpc"

// MethodBroadcast carries a message and a response whose contents only the layers above replication know.
const MethodBroadcast rpc.Method = 28

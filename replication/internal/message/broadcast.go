package message

import "github.com/hengedb/henge/replication/rpc"

// MethodBroadcast carries a message and a response whose contents only the layers above replication know. It requires
// format level 4.
const MethodBroadcast rpc.Method = 28

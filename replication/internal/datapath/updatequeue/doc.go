// Package updatequeue serializes the atomic updates of a key, such as the Redis INCR. The key's coordinator holds them in
// [Queues] and commits them in batches. Their origins, the nodes that have received them from clients, hold them in
// [PendingUpdates] and accept the offers of their results. "Atomic updates" in docs/protocol.md has the rules.
package updatequeue

// Package message defines the wire format of reads, writes and scans between nodes, and assigns the numbers of all RPC
// methods and error codes.
//
// Messages on the hot path are binary. n| is a length prefix, as a uvarint.
//
//	write            ┌───────┬─────┬─────────┬───────┬─────────────┬────────────┐
//	                 │ flags │  W  │ n|bucket│ n|key │ n|targets 8B│ object ... │
//	                 └───────┴─────┴─────────┴───────┴─────────────┴────────────┘
//	  ack            ┌───────┬────────────────┐   bit 0: fsynced
//	                 │ flags │ prior revision │   bit 1: the replica has concurrent versions
//	                 └───────┴────────────────┘   bit 2: it votes against the conditional write
//	read             ┌───────┬─────────┬───────┬────────────┐
//	                 │ flags │ n|bucket│ n|key │ digest 16B │
//	                 └───────┴─────────┴───────┴────────────┘
//	  response       ┌───────┬────────────┐
//	                 │ flags │ object ... │   bit 0: the digest matches, and no object follows
//	                 └───────┴────────────┘   bit 1: the object is from a hint
//
//	digest checks    ┌─────────┬───────┬────────────┬──────────────┐
//	                 │ n|bucket│ n|key │ digest 16B │ GC epoch 16B │   repeated
//	                 └─────────┴───────┴────────────┴──────────────┘
//	  response       ┌────────────┐
//	                 │ bitmap ... │   bit 0 of byte 0: the first digest matches
//	                 └────────────┘
//
// W, a uvarint, is the write quorum. The targets of a write are the primaries for which the receiver, a fallback,
// stores a hint. Without targets, the receiver merges the object into the one that it stores.
//
// An ack has the prior revision only if the write requested it. A conditional write has a ballot
// (timestamp 8B, actor 8B, operation ID 16B) before its object. Its prepare request is the ballot followed by a read,
// and the response is that of the read followed by the highest competing timestamp, 8B.
//
// Messages that may gain fields have a JSON header, followed by a raw body:
//
//	forwarding, scans, inspection  ┌────────┬───────────┐
//	                               │ n|JSON │ bytes ... │
//	                               └────────┴───────────┘
//
// A common forwarded write and its successful Reply have a binary header instead. Its fields
// are in the order in which fieldCodec visits them: integers and flags as uvarints, strings after their length.
//
//	┌───┬────────────┬───────────┐
//	│ 0 │ fields ... │ bytes ... │
//	└───┴────────────┴───────────┘
//
// Every request and response that concerns one partition ends with a trailer that has the sender's GC epochs for it:
// the latest round of tombstone GC that has begun (raised), and the latest that all members have confirmed (committed).
// A node that is behind a committed epoch thereby detects that its data was rolled back (protocol rule R5). The short form is used
// until the sender has seen a GC round.
//
//	┌──────────┬──────────────┬───┐   ┌──────────┬────────────┬───────────────┬──────────────┬───┐
//	│ body ... │ partition 4B │ 0 │   │ body ... │ raised 16B │ committed 16B │ partition 4B │ 1 │
//	└──────────┴──────────────┴───┘   └──────────┴────────────┴───────────────┴──────────────┴───┘
package message

package lease

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/hengedb/henge/replication/internal/codec"
	"github.com/hengedb/henge/replication/internal/message"
	"github.com/hengedb/henge/ring"
)

const (
	// maxRootsPerRequest bounds the number of partitions in one lease request, and thus the time that the receiver
	// spends comparing Merkle roots.
	maxRootsPerRequest = 512
	// maxPartition bounds a decoded partition number.
	maxPartition = 1 << 20
	// durationEntry is the partition number of a first entry that carries the requested duration in place of a root.
	durationEntry ring.Partition = maxPartition
)

// partitionRoot is the root of the holder's Merkle tree for one partition.
type partitionRoot struct {
	partition ring.Partition
	root      uint64
}

func encodeRequest(roots []partitionRoot) []byte {
	b := make([]byte, 0, 11*len(roots))
	for _, r := range roots {
		b = binary.BigEndian.AppendUint64(binary.AppendUvarint(b, uint64(r.partition)), r.root)
	}
	return b
}

func decodeRequest(b []byte) (roots []partitionRoot, err error) {
	r := codec.NewReader(b, message.ErrMalformed)
	for r.More() {
		roots = append(roots, partitionRoot{ring.Partition(r.Uvarint(maxPartition)), r.Uint64()})
	}
	r.Check(len(roots) <= maxRootsPerRequest || len(roots) == maxRootsPerRequest+1 && roots[0].partition == durationEntry)
	return roots, r.End()
}

// requestedDuration returns the lease duration that a request asks for.
func requestedDuration(roots []partitionRoot) time.Duration {
	if len(roots) == 0 || roots[0].partition != durationEntry {
		return GrantDuration
	}
	return time.Duration(min(roots[0].root, math.MaxInt64))
}

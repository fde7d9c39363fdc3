package message

import (
	"encoding/binary"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/replication/internal/codec"
	"github.com/hengedb/henge/replication/rpc"
	"github.com/hengedb/henge/storage/causal"
)

const ballotLen = 8 + 8 + len(causal.OpID{})

func appendBallot(dst []byte, b ballot.Ballot) []byte {
	dst = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(dst, uint64(b.Stamp)), uint64(b.Actor))
	return append(dst, b.Op[:]...)
}

func readBallot(r *codec.Reader) ballot.Ballot {
	b := ballot.Ballot{Stamp: causal.Stamp(r.Uint64()), Actor: causal.Actor(r.Uint64())}
	copy(b.Op[:], r.Take(len(b.Op)))
	return b
}

// EncodePrepare returns a request that announces a ballot and then reads the key.
func EncodePrepare(b ballot.Ballot, read ReadRequest) []byte {
	return append(appendBallot(nil, b), read.Encode()...)
}

// DecodePrepare is the inverse of EncodePrepare.
func DecodePrepare(body []byte) (ballot.Ballot, *ReadRequest, error) {
	r := codec.NewReader(body, ErrMalformed)
	b := readBallot(&r)
	if err := r.Err(); err != nil {
		return b, nil, err
	}
	read, err := DecodeRead(r.Rest())
	return b, read, err
}

// AppendRival completes the response to a prepare request: an encoded ReadResponse, followed by the timestamp of the
// highest competing ballot that the replica knows.
func AppendRival(readResponse []byte, rival causal.Stamp) []byte {
	return binary.BigEndian.AppendUint64(readResponse, uint64(rival))
}

// DecodePrepared decodes the response to a prepare request.
func DecodePrepared(body []byte) (resp *ReadResponse, rival causal.Stamp, err error) {
	at := len(body) - 8
	if at < 0 {
		return nil, 0, ErrMalformed
	}
	resp, err = DecodeReadResponse(body[:at])
	if err != nil {
		return nil, 0, err
	}
	return resp, causal.Stamp(binary.BigEndian.Uint64(body[at:])), CheckHasValues(resp.Object)
}

// MethodPrepareUnit carries several requests of MethodPrepare, like the other methods for units. Each response is the
// result of EncodeUnitPromise, followed by the GC epochs.
const MethodPrepareUnit rpc.Method = 49

// EncodeUnitPromise returns the digest of a replica's object, which is zero if it has none, and the timestamp of the
// highest competing ballot.
func EncodeUnitPromise(digest causal.Digest, rival causal.Stamp) []byte {
	return AppendRival(digest[:], rival)
}

// DecodeUnitPromise is the inverse of EncodeUnitPromise.
func DecodeUnitPromise(body []byte) (digest causal.Digest, rival causal.Stamp, err error) {
	r := codec.NewReader(body, ErrMalformed)
	copy(digest[:], r.Take(len(digest)))
	rival = causal.Stamp(r.Uint64())
	return digest, rival, r.End()
}

// AckHasConflict reports whether the flags of an ack indicate that the replica votes against a conditional write.
func AckHasConflict(b []byte) bool { return len(b) == 1 && b[0]&ackHasConflict != 0 }

// IsProposal reports whether m is the second phase for a linearizable key, and not a repair of one.
func (m *Join) IsProposal() bool { return !m.Ballot.IsZero() && m.Object.Ballot() != 0 }

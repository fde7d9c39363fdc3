package message

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/hengedb/henge/replication/internal/ballot"
	"github.com/hengedb/henge/storage"
	"github.com/hengedb/henge/storage/causal"
)

// The messages of a conditional write mean the same after they are decoded and encoded again: the prepare request, its
// response, and the ack that carries the vote.
func FuzzDecodeConditionalWrite(f *testing.F) {
	f.Add(EncodePrepare(ballot.Ballot{Stamp: 7, Actor: 9, Op: causal.OpID{1}}, ReadRequest{Key: storage.Key{Bucket: "bucket", Key: "key"}}))
	f.Add(AppendRival((&ReadResponse{Object: sampleObject()}).Encode(), 7))
	f.Add(AppendRival((&ReadResponse{DigestMatches: true}).Encode(), 0))
	f.Add(EncodeUnitPromise(causal.Digest{1}, 7))
	f.Add((&Join{HasConflict: true}).Ack())
	f.Add((&Join{Unsynced: true, HasConcurrent: true, WantsPrior: true}).Ack())
	f.Fuzz(func(t *testing.T, b []byte) {
		if ballot, read, err := DecodePrepare(b); err == nil {
			if ballot2, read2, err := DecodePrepare(EncodePrepare(ballot, *read)); err != nil || ballot2 != ballot || *read2 != *read {
				t.Errorf("prepare %+v, %+v became %+v, %+v, %v", ballot, read, ballot2, read2, err)
			}
		}
		if resp, rival, err := DecodePrepared(b); err == nil {
			if resp2, rival2, err := DecodePrepared(AppendRival(resp.Encode(), rival)); err != nil || rival2 != rival || !bytes.Equal(resp2.Encode(), resp.Encode()) {
				t.Errorf("response %+v, %v became %+v, %v, %v", resp, rival, resp2, rival2, err)
			}
		}
		if digest, rival, err := DecodeUnitPromise(b); err == nil && !bytes.Equal(EncodeUnitPromise(digest, rival), b) {
			t.Errorf("promise %x became %x, %v", b, digest, rival)
		}
		if ack, ok := decodeAck(b); ok {
			if again, ok := decodeAck(ack.Ack()); !ok || !reflect.DeepEqual(again, ack) || len(ack.Ack()) != len(b) {
				t.Errorf("ack %+v became %+v", ack, again)
			}
		}
	})
}

// decodeAck is the inverse of Join.Ack.
func decodeAck(b []byte) (*Join, bool) {
	flags, prior := CutPrior(b)
	synced, err := AckIsSynced(flags)
	return &Join{Unsynced: !synced, HasConcurrent: AckHasConcurrent(flags), HasConflict: AckHasConflict(flags), WantsPrior: len(flags) < len(b), Prior: prior}, err == nil
}

package gc

import (
	"encoding/json"
	"reflect"
	"testing"

	"github.com/hengedb/henge/storage/causal"
)

// A task has the encoding that release 0.12.0 sends and expects.
func TestMessage_TaskEncoding(t *testing.T) {
	const key = `{"bucket":"","key":null,"digest":null`
	for encoding, task := range map[string]Task{
		key + `}`:                           {Kind: Purge},
		key + `,"narrow":true}`:             {Kind: Prune},
		key + `,"narrow":true,"fold":true}`: {Kind: Fold},
		key + `,"narrow":true,"cutoff":7}`:  {Kind: Trim, Cutoff: 7},
	} {
		if raw, err := json.Marshal(candidateKey{encodedTask: encodeTask(task)}); err != nil || string(raw) != encoding {
			t.Errorf("%+v is encoded as %s, %v; want %s", task, raw, err, encoding)
		}

		var c candidateKey
		if err := decode([]byte(encoding), &c); err != nil || !reflect.DeepEqual(c.task(), task) {
			t.Errorf("%s is decoded as %+v, %v; want %+v", encoding, c.task(), err, task)
		}
	}
}

// A response that passes validation never contains an index that is out of bounds for the request.
func FuzzResponse(f *testing.F) {
	for _, a := range []roundResponse{
		{Declined: map[int]string{0: "no", 7: "no"}}, {Differ: map[int][]int{0: {0, 5}}}, {Raised: map[int]causal.Epoch{-1: {Number: 1}}}, {Collected: 3},
	} {
		raw, err := json.Marshal(a)
		if err != nil {
			f.Fatal(err)
		}
		f.Add(raw)
	}
	parts := []partitionRound{{Partition: 1, Keys: make([]candidateKey, 2)}, {Partition: 2}}
	f.Fuzz(func(t *testing.T, raw []byte) {
		var a roundResponse
		if decode(raw, &a) != nil || a.validate(parts) != nil {
			return
		}
		for i, js := range a.Differ {
			for _, j := range js {
				_ = parts[i].Keys[j]
			}
		}
		for i := range a.Declined {
			_ = parts[i]
		}
		for i := range a.Raised {
			_ = parts[i]
		}
	})
}

func FuzzRequest(f *testing.F) {
	raw, err := json.Marshal(roundRequest{Kind: kindRaise, StateVersion: 3, Parts: []partitionRound{{Partition: 1, Epoch: causal.Epoch{Number: 1, Round: 1<<64 - 1}, Keys: []candidateKey{{Bucket: "b", Key: []byte{0}}}}}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(raw)
	f.Fuzz(func(t *testing.T, raw []byte) {
		var a, again roundRequest
		if decode(raw, &a) != nil {
			return
		}
		if raw, err = json.Marshal(a); err != nil || decode(raw, &again) != nil || len(again.Parts) != len(a.Parts) {
			t.Errorf("%+v round-trips as %+v", a, again)
		}
	})
}

package message

import (
	"reflect"
	"testing"

	"github.com/hengedb/henge/internal/testutil/must"
)

// The encoding of offers is part of format level 4, and decoding inverts it.
func TestOffers_Encoding(t *testing.T) {
	offers := []Offer{{Update: "u", Copy: 7, Batch: "b", Result: []byte("r")}, {Update: "v", Copy: 8, Retract: true}}
	const golden = "\x00\x02" + "\x01u\x01b\x07\x01r\x00" + "\x01v\x00\x08\x00\x01"

	if got := EncodeOffers(offers); string(got) != golden {
		t.Errorf("encoded %q", got)
	}
	if got := must.Get(DecodeOffers([]byte(golden)))(t); !reflect.DeepEqual(got, offers) {
		t.Errorf("decoded %+v", got)
	}
}

func FuzzDecodeOffers(f *testing.F) {
	f.Add(EncodeOffers([]Offer{{Update: "u", Copy: 1, Batch: "b", Result: []byte("r")}}))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, input []byte) {
		offers, err := DecodeOffers(input)
		if err != nil {
			return
		}
		if again := must.Get(DecodeOffers(EncodeOffers(offers)))(t); !reflect.DeepEqual(again, offers) {
			t.Errorf("%+v became %+v", offers, again)
		}
	})
}

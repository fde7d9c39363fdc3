package kv_test

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/hengedb/henge/api/kv"
)

// offer writes fields that depend on the clock, and omits them once they are false.
type offer struct {
	From    time.Time `json:"from"`
	Until   time.Time `json:"until"`
	Created int64     `json:"created"` // in Unix milliseconds
}

func (o offer) MarshalJSON() ([]byte, error) {
	type plain offer
	now := time.Now()
	return json.Marshal(struct {
		plain
		IsActive bool `json:"active,omitempty"`
		IsNew    bool `json:"new,omitempty"`
	}{plain(o), now.After(o.From) && now.Before(o.Until), now.Sub(time.UnixMilli(o.Created)).Abs() < time.Minute})
}

type selfDecodingOffer struct{ offer }

func (o *selfDecodingOffer) UnmarshalJSON(data []byte) error { return json.Unmarshal(data, &o.offer) }

// A field that a marshaller computes from the clock disappears with the next update, unlike an unknown one beside it.
func TestUnknownFields_ComputedField(t *testing.T) {
	withAccounts(t, func(t *testing.T, accounts kv.Unique[account]) {
		const known = `"from":"1999-06-01T00:00:00Z","until":"1999-06-02T00:00:00Z","created":915148800000`
		const stored = `{` + known + `,"active":true,"new":true,"x":true}`
		const want = `{` + known + `,"x":true}`

		b := accounts.Records
		wantUpdate(t, b, "record", stored, func(*offer) {}, want)
		wantUpdate(t, b, "element", fmt.Sprintf("[%s]", stored), func(*[]offer) {}, fmt.Sprintf("[%s]", want))
		wantUpdate(t, b, "with an unmarshaller", stored, func(*selfDecodingOffer) {}, want)
		if got, err := swapStored(t, b, stored, func(*offer) {}); got != want || err != nil {
			t.Errorf("a compare-and-swap stored %s and returned %v", got, err)
		}
	})
}

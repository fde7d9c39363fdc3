package changefeed

import (
	"errors"
	"maps"
	"testing"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/ring"
)

func TestCursor_RoundTrip(t *testing.T) {
	for _, want := range []cursor{
		{cluster: 1, bucket: 2, logNumber: 3, positions: memberPositions{7: {at: 99, copies: 99}}},
		{cluster: 1, bucket: 2, logNumber: 1 << 60, positions: memberPositions{7: {at: 1 << 60, copies: 1 << 60}, 1 << 63: {at: 5, copies: 5}}, listing: true, after: "YQ"},
		{cluster: 1, bucket: 2, logNumber: 3, positions: memberPositions{7: {at: 99, copies: 99, mark: 1 << 60}, 8: {at: 100, copies: 100}}},
	} {
		got, err := parseCursor(want.String())
		if err != nil {
			t.Fatal(err)
		}
		if got.cluster != want.cluster || got.bucket != want.bucket || got.logNumber != want.logNumber || got.listing != want.listing || got.after != want.after || !maps.Equal(got.positions, want.positions) {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
}

func TestCursor_RejectsOtherBucketOrCluster(t *testing.T) {
	c := cursor{cluster: hashName("mine"), bucket: hashName("carts")}
	for name, err := range map[string]error{
		"another cluster": c.checkScope(&ring.State{Cluster: "yours"}, "carts"),
		"another bucket":  c.checkScope(&ring.State{Cluster: "mine"}, "prices"),
	} {
		if !errors.Is(err, request.ErrBadParam) {
			t.Errorf("%s: %v", name, err)
		}
	}
	if err := c.checkScope(&ring.State{Cluster: "mine"}, "carts"); err != nil {
		t.Errorf("matching cluster and bucket: %v", err)
	}
}

// Cursors come from clients, so no input may cause a panic, and any cursor that parses must survive a round trip.
func FuzzParseCursor(f *testing.F) {
	c := cursor{cluster: 1, bucket: 2, logNumber: 3, positions: memberPositions{7: {at: 99, copies: 99}}}
	f.Add(c.String())
	f.Add((&cursor{positions: memberPositions{7: {at: 99, copies: 99, mark: 5}}}).String())
	c.times = c.positions.roundingTimes(func(ring.NodeID) bool { return true })
	f.Add(c.String())
	f.Add("")
	f.Add("AQAA")
	f.Fuzz(func(t *testing.T, text string) {
		c, err := parseCursor(text)
		if err != nil {
			return
		}
		again, err := parseCursor(c.String())
		if err != nil || !maps.Equal(again.positions, c.positions) {
			t.Errorf("%q parsed as %+v, but after a round trip as %+v, %v", text, c, again, err)
		}
	})
}

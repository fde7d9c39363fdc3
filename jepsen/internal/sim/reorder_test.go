package sim

import (
	"encoding/binary"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// Responses overtake each other only during the fault, and each arrives once and whole.
func TestReorder_DelaysSingleFrames(t *testing.T) {
	for _, share := range []float64{0, 0.4} {
		synctest.Test(t, func(t *testing.T) {
			const frames, frameBytes = 100, 6
			n := NewNetwork(1) // some seeds spare responses
			listener := must.Get(n.Host("b").Listen("b:" + portRPC))(t)
			sender := must.Get(n.Host("a").Dial(t.Context(), "b:"+portRPC))(t)
			receiver := must.Get(listener.Accept())(t)
			n.setReordering(reordering{share: share, maxDelay: time.Second})

			var sent, received []byte
			for id := range byte(frames) {
				must.Get(sender.Write(append(binary.BigEndian.AppendUint32(nil, 2), kindResponse, id)))(t)
				sent = append(sent, id)
				time.Sleep(reorderPeriod)
			}
			for range frames {
				frame := make([]byte, frameBytes)
				must.Get(io.ReadFull(receiver, frame))(t)
				received = append(received, frame[frameBytes-1])
			}

			if slices.IsSorted(received) != (share == 0) || !slices.Equal(slices.Sorted(slices.Values(received)), sent) {
				t.Errorf("with the share %v, the frames arrived as %v", share, received)
			}
		})
	}
}

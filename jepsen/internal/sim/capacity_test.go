package sim

import (
	"bytes"
	"io"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// Two connections share a link or a CPU, and their data arrives intact, followed by the end of the stream.
func TestCapacity_SharedByConnections(t *testing.T) {
	data := make([]byte, 1280<<10) // more than the send window
	must.Get(rand.NewChaCha8([32]byte{}).Read(data))(t)

	for name, c := range map[string]struct {
		bitsPerSecond int64
		cpu           *resource
		want          time.Duration
	}{
		"unlimited":       {},
		"bandwidth":       {bitsPerSecond: 10 << 20, want: 2 * time.Second},
		"CPU per byte":    {cpu: newResource(0, time.Millisecond), want: 2560 * time.Millisecond},
		"CPU per message": {cpu: newResource(time.Second, 0), want: 40 * time.Second},
	} {
		synctest.Test(t, func(t *testing.T) {
			n := NewNetwork(1)
			a, b := n.Host("a"), n.Host("b")
			n.SetBandwidth("a", "b", c.bitsPerSecond)
			b.cpu.Store(c.cpu)
			listener := must.Get(b.Listen("b:1"))(t)

			began := time.Now()
			var wg sync.WaitGroup
			for range 2 {
				sender := must.Get(a.Dial(t.Context(), "b:1"))(t)
				receiver := must.Get(listener.Accept())(t)
				wg.Go(func() {
					must.Get(sender.Write(data))(t)
					must.Do(t, sender.Close())
				})
				wg.Go(func() {
					if got, err := io.ReadAll(receiver); err != nil || !bytes.Equal(got, data) {
						t.Errorf("%s: the %d bytes received differ from the %d sent; error %v", name, len(got), len(data), err)
					}
				})
			}

			wg.Wait()
			if took := time.Since(began); took < c.want || took > c.want+20*time.Millisecond {
				t.Errorf("%s: the transfers took %v, want %v", name, took, c.want)
			}
		})
	}
}

package replication

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/replication/admission"
	"github.com/hengedb/henge/replication/request"
)

// A large value is read, here or by another node, once the request has room for it. One that
// finds none in its time is refused, and a small one beside it is not.
func TestALargeValueIsReadOnceThereIsRoom(t *testing.T) {
	must.HaveTime(t)
	var sent atomic.Int64
	inClusterOn(t, 5, ground{write: func(bytes int) { sent.Add(int64(bytes)) }}, func(t *testing.T, c *cluster) {
		c.raiseLevel(t)
		key, p, others := c.key(0)
		p[0].mustPut(t, key, large(), request.WriteOptions{W: request.All})
		small, _, _ := c.key(1)
		p[0].mustPut(t, small, "small", request.WriteOptions{W: request.All})
		time.Sleep(time.Minute)
		for name, n := range map[string]*testNode{"a replica": p[0], "another node": others[0]} {
			room := admission.NewRoom(32<<20, nil)
			get := func(key string) (int, error) {
				share := room.Share()
				defer share.Leave()
				v, err := n.Get(admission.WithShare(t.Context(), share), "default", key, request.ReadOptions{})
				if err != nil {
					return 0, err
				}
				return len(v.Siblings[0].Data), nil
			}
			slow := room.Share()
			if err := slow.Take(16 << 20); err != nil {
				t.Fatal(err)
			}
			began, before := time.Now(), sent.Load()
			_, err := get(key)
			if waited := time.Since(began); !errors.Is(err, request.ErrOverload) || waited < request.DefaultTimeout/2 || waited >= request.DefaultTimeout {
				t.Errorf("%s: after %v: %v", name, waited, err)
			}
			if bytes := sent.Load() - before; bytes > 1<<20 {
				t.Errorf("%s: %d bytes were sent for nothing", name, bytes)
			}
			if size, err := get(small); size != len("small") || err != nil {
				t.Errorf("%s: a small value: %v", name, err)
			}
			time.AfterFunc(100*time.Millisecond, slow.Leave)
			if size, err := get(key); size != len(large()) || err != nil {
				t.Errorf("%s: once there is room: %d bytes, %v", name, size, err)
			}
		}
	})
}

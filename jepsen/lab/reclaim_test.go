package lab

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/internal/must"
	"github.com/hengedb/henge/jepsen/internal/capture"
	"github.com/hengedb/henge/storage"
)

// session is a key that is put once, and then renewed or deleted at most once.
type session struct {
	key     string
	context henge.Context
	expiry  time.Time // the value must be readable until then; zero if a delete may have been applied
	deleted bool      // a delete was acknowledged
}

// Expired values are reclaimed during crashes and network faults, while one clock at a time is up to five minutes ahead
// and clients renew and delete keys. No value is lost before its expiry, and no deleted value returns. The other
// simulations cannot show the former, because their TTLs end either before the final read or long after any clock error.
func TestSimulation_ReclaimExpired(t *testing.T) {
	must.SkipIfShort(t)
	t.Parallel()
	const length = 2 * time.Minute
	nodes := []string{"n1", "n2", "n3", "n4"}
	all := requireEvents("expired values reclaimed during faults", "a renewal was acknowledged", "a delete was acknowledged", "a live value was checked")
	all.overSeeds(t, 2*time.Second, 1, func(t *testing.T, seed uint64) {
		plan := capture.PlanOrOverride(t, Draw(seed, nodes, length, AllFaults()).With(DrawClocks(seed, nodes, length).withClocksAhead()))
		withLab(t, Options{Nodes: len(nodes), Seed: seed, Forget: ForgetSoon()}, func(t *testing.T, l *Lab) {
			must.Get(l.Nodes()[0].Process().CreateBucket(t.Context(), "sessions", henge.BucketChange{Policy: new("lww")}))(t)
			planErr := make(chan error, 1)
			go func() { planErr <- l.Apply(t.Context(), plan) }()
			sessions := writeSessions(t, l, rand.New(rand.NewPCG(seed, 0)), length)
			must.Do(t, <-planErr)
			l.countGCEvents()
			must.Do(t, l.Recover(t.Context()))
			l.Drain(t.Context())
			checkSessions(t, l, sessions)
			all.Add(l.Sometimes.Counts())
		})
	})
}

func sessionValue(key string) []byte { return bytes.Repeat([]byte(key), storage.MinReclaimBytes) }

// writeSessions sends requests through random nodes for the given time, and returns the acknowledged puts.
func writeSessions(t *testing.T, l *Lab, r *rand.Rand, length time.Duration) (sessions []*session) {
	t.Helper()
	var unchanged []*session
	for i, began := 0, time.Now(); time.Since(began) < length && sleep(t.Context(), 150*time.Millisecond); i++ {
		process := l.Nodes()[r.IntN(len(l.Nodes()))].Process()
		if process == nil {
			continue
		}
		bucket, now, choice := process.Bucket("sessions"), time.Now(), r.IntN(5)
		if choice > 1 || len(unchanged) == 0 {
			s := &session{key: fmt.Sprint(i), expiry: now.Add(logUniform(r, time.Second, 10*time.Minute))}
			if receipt, err := bucket.Put(t.Context(), s.key, sessionValue(s.key), henge.WriteOptions{ExpiresAt: s.expiry, Timeout: time.Second}); err == nil {
				s.context, sessions, unchanged = receipt.Context, append(sessions, s), append(unchanged, s)
			}
			continue
		}
		s := unchanged[len(unchanged)-1]
		unchanged = unchanged[:len(unchanged)-1]
		if choice == 0 {
			if _, err := bucket.Renew(t.Context(), s.key, time.Hour); err == nil {
				s.expiry = now.Add(time.Hour)
				l.Sometimes.Saw("a renewal was acknowledged")
			}
			continue
		}
		_, err := bucket.Delete(t.Context(), s.key, henge.WriteOptions{Context: s.context, Timeout: time.Second})
		if s.expiry, s.deleted = (time.Time{}), err == nil && len(s.context) > 0; s.deleted {
			l.Sometimes.Saw("a delete was acknowledged")
		}
	}
	return sessions
}

func checkSessions(t *testing.T, l *Lab, sessions []*session) {
	t.Helper()
	for _, s := range sessions {
		value, err := l.Nodes()[0].Process().Bucket("sessions").Get(t.Context(), s.key, henge.ReadOptions{R: henge.All})
		data, _ := value.Bytes() // the comparison below covers an error
		switch left := time.Until(s.expiry); {
		case s.deleted && !errors.Is(err, henge.ErrNotFound):
			t.Errorf("deleted value of key %s returned: %v", s.key, err)
		case left < time.Second:
		case !bytes.Equal(data, sessionValue(s.key)):
			t.Errorf("live value of key %s was lost %v before its expiry: %v", s.key, left, err)
		default:
			l.Sometimes.Saw("a live value was checked")
		}
	}
}

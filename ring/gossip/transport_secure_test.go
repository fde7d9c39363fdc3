package gossip

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/ring"
	"github.com/hengedb/henge/ring/secret"
)

// withSecret gives a process a secret. While plain is true, it also accepts processes without one.
func withSecret(t *testing.T, text string, plain *atomic.Bool) func(*Options) {
	t.Helper()
	s, err := secret.Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return func(o *Options) {
		o.Self.Secured = true
		o.Guard, err = secret.NewGuard(s, secret.Options{Node: o.Self.ID, Now: time.Now, Plain: plain.Load, Logger: slog.New(slog.DiscardHandler)})
		if err != nil {
			t.Fatal(err)
		}
	}
}

func TestSecureTransport_RequiresSameSecret(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		text := secret.New()
		var plain atomic.Bool
		w.startAll(3, withSecret(t, text, &plain))
		w.start(4)
		w.start(5, withSecret(t, secret.New(), &plain))
		time.Sleep(time.Minute)
		for i, want := range map[int]string{1: "n1 n2 n3", 2: "n1 n2 n3", 3: "n1 n2 n3", 4: "n4", 5: "n5"} {
			if got := w.peerNames(i); got != want {
				t.Errorf("%d sees %s, want %s", i, got, want)
			}
		}
	})
}

// syncBuffer is a bytes.Buffer that is safe for concurrent writes.
type syncBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (h *syncBuffer) Write(p []byte) (int, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.b.Write(p)
}

func TestSecureTransport_ExplainsRejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		var plain atomic.Bool
		w.startAll(2, withSecret(t, secret.New(), &plain))
		log := &syncBuffer{}
		w.start(3, func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(log, nil)) })
		time.Sleep(10 * time.Second)
		log.mu.Lock()
		defer log.mu.Unlock()
		if got := strings.Count(log.b.String(), secretRequiredMessage); got != 1 {
			t.Errorf("reason logged %d times, want once:\n%s", got, &log.b)
		}
	})
}

// A secret can be introduced by a rolling restart without any node losing a peer.
func TestSecureTransport_RollingEnable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTestCluster(t)
		text := secret.New()
		var plain atomic.Bool
		plain.Store(true)
		w.startAll(3)
		for i := 1; i <= 3; i++ {
			w.close(i)
			w.start(i, withSecret(t, text, &plain), func(o *Options) { o.Self.Nonce += 100 })
			w.waitFor(time.Minute, "all nodes see each other", func() bool { return w.allSee(3) })
			time.Sleep(30 * time.Second)
			if !w.allSee(3) {
				t.Fatalf("a peer was lost after process %d got the secret", i)
			}
		}
		plain.Store(false)
		for range 120 {
			if time.Sleep(time.Second); !w.allSee(3) {
				t.Fatal("a peer was lost after plaintext was disallowed")
			}
		}
		w.start(4)
		time.Sleep(time.Minute)
		if got := w.peerNames(1); got != "n1 n2 n3" {
			t.Errorf("1 sees %s", got)
		}
	})
}

func TestMeta_SecuredFlag(t *testing.T) {
	for _, secured := range []bool{false, true} {
		b, err := encodeMeta(ring.Peer{ID: 1, Secured: secured})
		if err != nil {
			t.Fatal(err)
		}
		if p, err := decodeMeta(b); err != nil || p.Secured != secured || p.Leaving {
			t.Errorf("%v decoded as %+v, %v", secured, p, err)
		}
	}
}

//go:build long

package aging

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/hengedb/henge"
	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/storage"
)

// This file has the keys that live as long as the cluster.

// keyTTL is renewed by every write. It is shorter than a run, so that a part of a value that is not renewed expires.
const keyTTL = 2 * day

// keyKind is one way in which a service uses a key.
type keyKind struct {
	name   string
	bucket string
	ttls   []time.Duration // each gets a busy and a resting key
	// write makes the key's next write, and check compares the key's value with the writes so far.
	write func(*liveKey, context.Context) error
	check func(*liveKey, []byte) error
}

var (
	withAndWithoutTTL = []time.Duration{0, keyTTL}
	withoutTTL        = []time.Duration{0}
	withTTL           = []time.Duration{keyTTL}
)

var keyBuckets = map[string]henge.BucketSettings{
	"plain":        {},
	"redis":        {Policy: "lww"},
	"linearizable": {Linearizable: true},
	"documents":    {Policy: "merge"},
	"carts":        {Policy: "merge", TTLScope: "document"},

	// Every pod coordinates the writes that it receives.
	"nearest":           {Policy: "lww", Coordinator: "nearest"},
	"nearest-documents": {Policy: "merge", Coordinator: "nearest"},
}

var keyKinds = []keyKind{
	{"plain", "plain", withAndWithoutTTL, (*liveKey).put, (*liveKey).checkNumber},
	{"lww", "redis", withAndWithoutTTL, (*liveKey).put, (*liveKey).checkNumber},
	{"linearizable", "linearizable", withAndWithoutTTL, (*liveKey).put, (*liveKey).checkNumber},
	{"session", "redis", withTTL, (*liveKey).touchSession, (*liveKey).checkNumber},
	{"lock", "plain", withoutTTL, (*liveKey).lock, nil}, // a lock has a TTL of its own
	{"INCR", "redis", withAndWithoutTTL, (*liveKey).incr, (*liveKey).checkNumber},
	{"counter", "documents", withAndWithoutTTL, (*liveKey).increment, (*liveKey).checkDocument},
	{"cart", "carts", withAndWithoutTTL, (*liveKey).editCart, (*liveKey).checkDocument},
	{"nearest-lww", "nearest", withTTL, (*liveKey).put, (*liveKey).checkNumber},
	{"nearest-counter", "nearest-documents", withAndWithoutTTL, (*liveKey).increment, (*liveKey).checkDocument},
	{"reset-counter", "documents", withTTL, (*liveKey).incrementAndReset, (*liveKey).checkDocument},
	{"nearest-reset-counter", "nearest-documents", withoutTTL, (*liveKey).incrementAndReset, (*liveKey).checkDocument},
}

// liveKey is a key with one writer, which therefore knows the key's value.
type liveKey struct {
	keyKind
	cluster *cluster
	key     string
	ttl     time.Duration

	number  int64 // the value, total or fencing token after the last acknowledged write
	unknown int64 // the INCR commands since then whose outcome is unknown
	touches int
}

// newLiveKeys returns one key of each kind and TTL. Their names begin with the given word.
func newLiveKeys(c *cluster, pace string) (keys []*liveKey) {
	for _, kind := range keyKinds {
		for _, ttl := range kind.ttls {
			k := &liveKey{keyKind: kind, cluster: c, key: pace + "-" + kind.name, ttl: ttl}
			if ttl > 0 {
				k.key += "-ttl"
			}
			keys = append(keys, k)
		}
	}
	return keys
}

// retry makes a write with kv.Retry, so that it counts once however many attempts it takes.
func (k *liveKey) retry(ctx context.Context, write func(*henge.Bucket, henge.WriteOptions) (henge.Receipt, error)) error {
	var firstErr error
	_, err := kv.Retry(ctx, henge.WriteOptions{TTL: k.ttl}, func(o henge.WriteOptions) (henge.Receipt, error) {
		receipt, err := write(k.cluster.bucket(k.bucket), o)
		if firstErr == nil {
			firstErr = err
		}
		return receipt, err
	})
	if err != nil {
		k.cluster.t.Errorf("the retries of a write to %s have failed: %v", k.key, err)
	}

	k.number++
	return firstErr
}

// formatNumber pads a number, so that the size of a value is constant.
func formatNumber(n int64) []byte { return fmt.Appendf(nil, "%08d", n) }

func (k *liveKey) put(ctx context.Context) error {
	return k.retry(ctx, func(b *henge.Bucket, o henge.WriteOptions) (henge.Receipt, error) {
		return b.Put(ctx, k.key, formatNumber(k.number+1), o)
	})
}

// touchSession rewrites a session or only renews it, in turn.
func (k *liveKey) touchSession(ctx context.Context) error {
	k.touches++
	if k.touches%2 == 1 {
		return k.put(ctx)
	}
	_, err := k.cluster.bucket(k.bucket).Renew(ctx, k.key, k.ttl)
	return err
}

func (k *liveKey) increment(ctx context.Context) error {
	return k.retry(ctx, func(b *henge.Bucket, o henge.WriteOptions) (henge.Receipt, error) {
		return b.MergeWith(ctx, k.key, o, henge.Inc("count", 1))
	})
}

// incrementAndReset is increment, except that every third call then sets the counter to what it has read before, with the
// context of that read. That changes nothing if the reset is exact.
func (k *liveKey) incrementAndReset(ctx context.Context) error {
	if k.number%3 != 2 {
		return k.increment(ctx)
	}
	read, err := k.cluster.bucket(k.bucket).Get(ctx, k.key, henge.ReadOptions{})
	if err != nil {
		return err
	}
	var document struct{ Count int64 }
	if err := json.Unmarshal(read.Latest(), &document); err != nil {
		return err
	}

	incrementErr := k.increment(ctx)
	k.number-- // the reset is no increment
	return errors.Join(incrementErr, k.retry(ctx, func(b *henge.Bucket, o henge.WriteOptions) (henge.Receipt, error) {
		o.Context = read.Context
		return b.MergeWith(ctx, k.key, o, henge.Set("count", document.Count))
	}))
}

// editCart adds a line, removes the one before, and counts the edit.
func (k *liveKey) editCart(ctx context.Context) error {
	line := func(n int64) string { return "lines/" + string(formatNumber(n)) }
	return k.retry(ctx, func(b *henge.Bucket, o henge.WriteOptions) (henge.Receipt, error) {
		return b.MergeWith(ctx, k.key, o, henge.Set(line(k.number+1), 1), henge.Drop(line(k.number)), henge.Inc("count", 1))
	})
}

// lock acquires and releases a lock. Its lease is short, in case the release fails.
func (k *liveKey) lock(ctx context.Context) error {
	lease, err := kv.TryLock(ctx, k.cluster.bucket(k.bucket), k.key, kv.LockOptions{Holder: "app", TTL: 3 * time.Second})
	if err != nil {
		return err
	}

	if lease.Token() <= k.number {
		k.cluster.t.Errorf("%s issued the token %d after %d", k.key, lease.Token(), k.number)
	}
	k.number = lease.Token()
	return lease.Unlock(ctx)
}

// incr sends INCR, and EXPIRE if the key has a TTL. Redis has no way to retry it, so a failed one may count.
func (k *liveKey) incr(ctx context.Context) error {
	total, err := k.sendRedis(ctx, "INCR "+k.key)
	if err != nil {
		k.unknown++
		return err
	}

	if total <= k.number || total > k.number+k.unknown+1 {
		k.cluster.t.Errorf("INCR %s returned %d after %d and %d failed commands", k.key, total, k.number, k.unknown)
	}
	k.number, k.unknown = total, 0

	if k.ttl > 0 {
		_, err = k.sendRedis(ctx, fmt.Sprintf("EXPIRE %s %.0f", k.key, k.ttl.Seconds()))
	}
	return err
}

// sendRedis sends an inline command whose reply is an integer.
func (k *liveKey) sendRedis(ctx context.Context, command string) (int64, error) {
	p := k.cluster.anyPod()
	conn, err := p.host.Dial(ctx, p.node.Addrs().Redis)
	if err != nil {
		return 0, err
	}
	defer conn.Close() //nolint:errcheck // the replies have been read

	if _, err := fmt.Fprintf(conn, "%s\r\n", command); err != nil {
		return 0, err
	}
	reply, _, err := bufio.NewReader(conn).ReadLine()
	if err != nil {
		return 0, err
	}
	if len(reply) == 0 || reply[0] != ':' {
		return 0, errors.New(string(reply))
	}
	return strconv.ParseInt(string(reply[1:]), 10, 64)
}

func (k *liveKey) checkNumber(data []byte) error {
	if n, err := strconv.ParseInt(string(data), 10, 64); err != nil || n != k.number {
		return fmt.Errorf("got %q, want %d", data, k.number)
	}
	return nil
}

func (k *liveKey) checkDocument(data []byte) error {
	var document struct {
		Count int64
		Lines map[string]int
	}
	if err := json.Unmarshal(data, &document); err != nil {
		return err
	}

	hasLastLineOnly := len(document.Lines) == 1 && document.Lines[string(formatNumber(k.number))] == 1
	if document.Count != k.number || k.bucket == "carts" && !hasLastLineOnly {
		return fmt.Errorf("got %s after %d writes", data, k.number)
	}
	return nil
}

// maxContextLength is far below the 4 KiB of headers that nginx accepts by default.
const maxContextLength = 600

// measure checks the key's value, and adds its size and the length of its causal context to a sample. It returns the
// number of the key's pins.
func (k *liveKey) measure(s sample) (pins int) {
	t := k.cluster.t
	value := must.Get(k.cluster.bucket(k.bucket).Get(t.Context(), k.key, henge.ReadOptions{}))(t)
	if k.check != nil {
		if len(value.Siblings) != 1 {
			t.Fatalf("%s has %d siblings", k.key, len(value.Siblings))
		}
		if err := k.check(k, value.Siblings[0].Data); err != nil {
			t.Errorf("%s: %v", k.key, err)
			k.check = nil // every later sample would repeat the error
		}
	}
	s["context of "+k.key] = len(value.Context)

	for _, p := range k.cluster.pods {
		o := must.Get(p.inside.Store.Read(t.Context(), storage.Key{Bucket: k.bucket, Key: k.key}))(t)
		if o == nil {
			continue
		}

		s.raise("bytes of "+k.key, o.EncodedLen())
		if strings.HasSuffix(k.name, "counter") {
			s.raise("entries of a "+k.name, len(o.Siblings))
		}
		pins = max(pins, o.CountPins())
	}
	return pins
}

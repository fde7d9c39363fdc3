package kv_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/kv"
	"github.com/hengedb/henge/internal/feature/keyqueue"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// sharedText is a bucket of one key whose callers may share. Each request takes a round trip, and takes effect halfway.
type sharedText struct {
	kv.Bucket
	keyqueue.Scope
	t       *testing.T
	callers sync.WaitGroup

	mu                sync.Mutex
	policy            string
	history           []string // the stored values, whose indexes are their ETags
	options           request.WriteOptions
	puts              int
	putErrs           []error // of the next puts
	getErr, allPutErr error
}

const maxTextBytes = 10

// withSharedText runs f while another update occupies the key, so that the callers that f starts form a group.
func withSharedText(t *testing.T, f func(*testing.T, *sharedText)) {
	synctest.Test(t, func(t *testing.T) {
		b := &sharedText{t: t, history: []string{"."}}
		b.Scope = keyqueue.Shared[*sharedText](new(keyqueue.Set).Scope("texts"), keyqueue.Options{})
		b.start(failWith(request.ErrUnchanged))
		f(t, b)
	})
}

// The times at which the group of withSharedText has read the key, and has sent its write.
const (
	duringRead  = 2*roundTrip - time.Millisecond
	duringWrite = 2*roundTrip + time.Millisecond
)

func (b *sharedText) beginRequest() (end func()) {
	time.Sleep(roundTrip / 2)
	b.mu.Lock()
	return func() {
		b.mu.Unlock()
		time.Sleep(roundTrip / 2)
	}
}

func (b *sharedText) edit(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

func (b *sharedText) etag() string { return strconv.Itoa(len(b.history) - 1) }

func (b *sharedText) Policy(context.Context) (string, error) { return b.policy, nil }

func (b *sharedText) Get(context.Context, string, request.ReadOptions) (request.Value, error) {
	defer b.beginRequest()()
	text := b.history[len(b.history)-1]
	if text == "" {
		return request.Value{}, request.ErrNotFound
	}
	return request.Value{Siblings: []request.Sibling{{Data: []byte(text)}}, ETag: b.etag(), Context: request.Context(b.etag())}, b.getErr
}

func (b *sharedText) Put(ctx context.Context, _ string, value []byte, o request.WriteOptions) (request.Receipt, error) {
	defer b.beginRequest()()
	b.puts++
	switch {
	case ctx.Err() != nil:
		return request.Receipt{}, request.ErrTimeout
	case b.allPutErr != nil:
		return request.Receipt{OpID: "resend"}, b.allPutErr
	case len(b.putErrs) > 0:
		err := b.putErrs[0]
		b.putErrs = b.putErrs[1:]
		return request.Receipt{}, err
	case len(value) > maxTextBytes:
		return request.Receipt{}, request.ErrTooLarge
	case o.IfMatch != b.etag() && o.IfNoneMatch == "":
		return request.Receipt{}, request.ErrPrecondition
	}

	b.history = append(b.history, string(value))
	b.options = o
	return request.Receipt{ETag: b.etag(), Context: request.Context(b.etag())}, nil
}

func (b *sharedText) Delete(ctx context.Context, key string, o request.WriteOptions) (request.Receipt, error) {
	return b.Put(ctx, key, nil, o)
}

type textChange func(text string) (string, error)

func appendText(suffix string) textChange {
	return func(text string) (string, error) { return text + suffix, nil }
}

func failWith(err error) textChange {
	return func(string) (string, error) { return "", err }
}

// textCall is a call of Update.
type textCall struct {
	saw      string // the input of the function's last call
	receipt  request.Receipt
	err      error
	panicked any
	elapsed  time.Duration
}

func (b *sharedText) start(change textChange) *textCall { return b.startOn(b.t.Context(), b, change) }

func (b *sharedText) startOn(ctx context.Context, bucket kv.Bucket, change textChange) *textCall {
	c := new(textCall)
	began := time.Now()
	b.callers.Go(func() {
		defer func() { c.panicked = recover() }()
		c.receipt, c.err = kv.Handle{Bucket: bucket}.Update(ctx, "k", func(siblings []request.Sibling) ([]byte, error) {
			data := request.Value{Siblings: siblings}.Latest()
			c.saw = string(data)
			clear(data) // which no other caller may notice
			text, err := change(c.saw)
			return []byte(text), err
		})
		c.elapsed = time.Since(began)
	})
	synctest.Wait()
	return c
}

// wantWrites waits for all callers, and compares the values that were stored.
func (b *sharedText) wantWrites(want string) {
	b.t.Helper()
	b.callers.Wait()
	if got := strings.Join(b.history[1:], " "); got != want {
		b.t.Errorf("stored %q, want %q", got, want)
	}
}

func (c *textCall) want(t *testing.T, saw string, err error) {
	t.Helper()
	if c.saw != saw || !errors.Is(c.err, err) || c.panicked != nil {
		t.Errorf("the caller saw %q and returned %v (panic: %v), want %q and %v", c.saw, c.err, c.panicked, saw, err)
	}
}

func (c *textCall) wantOutcome(t *testing.T, want request.Outcome) {
	t.Helper()
	if got := request.OutcomeOf(c.err); got != want {
		t.Errorf("%v has the outcome %s, want %s", c.err, got, want)
	}
}

var errDeclined = errors.New("declined")

// Waiting callers share a write, and each sees the result of the one before.
func TestSharedUpdate_Order(t *testing.T) {
	withSharedText(t, func(t *testing.T, b *sharedText) {
		early := b.start(failWith(errDeclined))
		b.start(appendText("a"))
		declined := b.start(failWith(errDeclined))
		last := b.start(appendText("b"))

		b.wantWrites(".ab")
		early.want(t, ".", errDeclined)
		declined.want(t, ".a", errDeclined)
		last.want(t, ".a", nil)
	})
}

// A caller does not see a read that began before its call.
func TestSharedUpdate_LateCaller(t *testing.T) {
	withSharedText(t, func(t *testing.T, b *sharedText) {
		time.Sleep(duringRead - roundTrip) // that of the update that occupies the key
		b.edit(func() { b.history = append(b.history, "new") })
		late := b.start(failWith(errDeclined))

		b.wantWrites("new")
		late.want(t, "new", errDeclined)
	})
}

// After a conflict all functions run again, including those that have failed or panicked.
func TestSharedUpdate_Conflict(t *testing.T) {
	withSharedText(t, func(t *testing.T, b *sharedText) {
		b.start(appendText("a"))
		declined := b.start(failWith(errDeclined))
		picky := b.start(func(text string) (string, error) {
			if text == ".a" {
				panic("this value was never stored")
			}
			return text + "b", nil
		})
		time.Sleep(duringRead)
		b.edit(func() { b.history = append(b.history, "x") })

		b.wantWrites("x xab")
		declined.want(t, "xa", errDeclined)
		picky.want(t, "xa", nil)
	})
}

// An unknown outcome goes to the callers with a change, and the others run again.
func TestSharedUpdate_UnknownOutcome(t *testing.T) {
	withSharedText(t, func(t *testing.T, b *sharedText) {
		b.edit(func() { b.putErrs = []error{request.ErrTimeout} })
		first := b.start(appendText("a"))
		declined := b.start(failWith(errDeclined))
		last := b.start(appendText("b"))

		b.wantWrites("")
		first.wantOutcome(t, request.Unknown)
		last.wantOutcome(t, request.Unknown)
		declined.want(t, ".", errDeclined)
	})
}

// Only the callers that have seen the stored value get its ETag and context.
func TestSharedUpdate_Receipts(t *testing.T) {
	withSharedText(t, func(t *testing.T, b *sharedText) {
		replaced := []*textCall{b.start(appendText("a")), b.start(failWith(request.ErrUnchanged))}
		current := []*textCall{b.start(appendText("b")), b.start(failWith(request.ErrUnchanged))}
		b.wantWrites(".ab")

		for _, c := range replaced {
			if r := c.receipt; len(r.ETag) <= 1 || r.Context != "0" {
				t.Errorf("a replaced version has the ETag %q and the context %q", r.ETag, r.Context)
			}
		}
		for _, c := range current {
			if r := c.receipt; r.ETag != "1" || r.Context != "1" {
				t.Errorf("the stored version has the ETag %q and the context %q", r.ETag, r.Context)
			}
		}
	})
}

// Callers that give up return at once with a true outcome, and do not cancel the write of the others.
func TestSharedUpdate_Cancellation(t *testing.T) {
	withSharedText(t, func(t *testing.T, b *sharedText) {
		ctx, cancel := context.WithTimeout(t.Context(), duringWrite)
		defer cancel()
		ownCtx, cancelOwn := context.WithCancel(t.Context())
		defer cancelOwn()

		leader := b.startOn(ctx, b, appendText("a"))
		declined := b.startOn(ctx, b, failWith(errDeclined))
		withdrawn := b.startOn(ownCtx, b, func(text string) (string, error) {
			cancelOwn()
			return text + "x", nil
		})
		last := b.start(appendText("b"))

		b.wantWrites(".ab")
		leader.wantOutcome(t, request.Unknown)
		declined.want(t, ".a", context.DeadlineExceeded)
		declined.wantOutcome(t, request.None)
		withdrawn.wantOutcome(t, request.None)
		last.want(t, ".a", nil)
		if leader.elapsed != duringWrite {
			t.Errorf("the leader returned after %v, want %v", leader.elapsed, duringWrite)
		}
	})
}

// Once the callers with a change have left, their write is neither sent nor repeated, and the others run again.
func TestSharedUpdate_LastCallerLeaves(t *testing.T) {
	for _, test := range []struct {
		name          string
		timeout, work time.Duration
		puts          int
	}{
		{name: "before the write", timeout: duringWrite, work: 2 * time.Millisecond},
		{name: "during a retry", timeout: duringWrite + roundTrip, puts: 2},
	} {
		t.Run(test.name, func(t *testing.T) {
			withSharedText(t, func(t *testing.T, b *sharedText) {
				ctx, cancel := context.WithTimeout(t.Context(), test.timeout)
				defer cancel()
				b.edit(func() { b.allPutErr = request.ErrTimeout })
				context.AfterFunc(ctx, func() { b.edit(func() { b.allPutErr = nil }) })

				first := b.startOn(ctx, b, appendText("a"))
				b.startOn(ctx, b, appendText("b"))
				declined := b.start(func(string) (string, error) {
					time.Sleep(test.work)
					return "", errDeclined
				})

				b.wantWrites("")
				first.wantOutcome(t, request.Unknown)
				declined.want(t, ".", errDeclined)
				if b.puts != test.puts {
					t.Errorf("sent %d puts, want %d", b.puts, test.puts)
				}
			})
		})
	}
}

// An update whose function is too slow for its group is not overtaken.
func TestSharedUpdate_SlowMemberKeepsOrder(t *testing.T) {
	withSharedText(t, func(t *testing.T, b *sharedText) {
		for _, status := range []string{"placed", "paid", "shipped"} {
			b.start(func(string) (string, error) {
				if status == "paid" {
					time.Sleep(100 * time.Millisecond)
				}
				return status, nil
			})
		}
		b.wantWrites("placed paid shipped")
	})
}

// Without sharing, a function that has declined does not run again, so no caller both reports that and takes a unit.
func TestSharedUpdate_DisableSharing(t *testing.T) {
	for _, test := range []struct {
		isDisabled bool
		soldOut    int64
	}{{isDisabled: false, soldOut: 3}, {isDisabled: true, soldOut: 0}} {
		withSharedText(t, func(t *testing.T, b *sharedText) {
			var soldOut atomic.Int64
			b.edit(func() { b.history[0] = "1" })
			for range 4 {
				b.startOn(t.Context(), kv.Handle{Bucket: b, DisableSharing: test.isDisabled}, func(text string) (string, error) {
					if text == "0" {
						soldOut.Add(1)
						return "", request.ErrUnchanged
					}
					count, err := strconv.Atoi(text)
					return strconv.Itoa(count - 1), err
				})
			}
			time.Sleep(duringRead)
			b.edit(func() { b.history = append(b.history, "10") })

			b.callers.Wait()
			if stock := b.history[len(b.history)-1]; stock != "6" || soldOut.Load() != test.soldOut {
				t.Errorf("%+v: %s of 10 units are left, and %d callers saw none", test, stock, soldOut.Load())
			}
		})
	}
}

// Whatever one caller's function does, the callers before and after it succeed soon.
func TestSharedUpdate_Isolation(t *testing.T) {
	for _, test := range []struct {
		name, writes string
		change       func(*sharedText) textChange
		err          error
		panicked     any
		hold         time.Duration // for which the function keeps its place
	}{
		{name: "panic", writes: ".ab", panicked: "bug", change: func(*sharedText) textChange {
			return func(string) (string, error) { panic("bug") }
		}},
		{name: "oversized", writes: ".a .ab", err: request.ErrTooLarge, change: func(*sharedText) textChange {
			return appendText(strings.Repeat("x", maxTextBytes))
		}},
		{name: "delete", writes: ".a  b", change: func(*sharedText) textChange { return failWith(request.ErrDelete) }},
		{name: "slow", writes: ".a .ab .abx", hold: 250 * time.Millisecond, change: func(*sharedText) textChange {
			return func(text string) (string, error) {
				time.Sleep(time.Second)
				return text + "x", nil
			}
		}},
		{name: "nested", writes: ".a .abn .abnx", hold: 250 * time.Millisecond, change: func(b *sharedText) textChange {
			nest := sync.OnceValues(func() (request.Receipt, error) {
				return request.Update(b.t.Context(), b, "k", func(s []request.Sibling) ([]byte, error) { return append(s[0].Data, 'n'), nil })
			})
			return func(text string) (string, error) {
				_, err := nest()
				return text + "x", err
			}
		}},
	} {
		t.Run(test.name, func(t *testing.T) {
			withSharedText(t, func(t *testing.T, b *sharedText) {
				before := b.start(appendText("a"))
				odd := b.start(test.change(b))
				after := b.start(appendText("b"))

				b.wantWrites(test.writes)
				must.Do(t, errors.Join(before.err, after.err))
				if !errors.Is(odd.err, test.err) || odd.panicked != test.panicked {
					t.Errorf("returned %v, with the panic %v", odd.err, odd.panicked)
				}
				if limit := 2 * keyqueue.MaxShareTime; before.elapsed > limit || after.elapsed > test.hold+limit {
					t.Errorf("the previous caller took %v, and the next %v", before.elapsed, after.elapsed)
				}
			})
		})
	}
}

// An oversized value is rejected even if the next caller would replace it.
func TestSharedUpdate_OversizedValueIsNotHidden(t *testing.T) {
	withSharedText(t, func(t *testing.T, b *sharedText) {
		oversized := b.start(appendText(strings.Repeat("x", maxTextBytes)))
		small := b.start(func(string) (string, error) { return "small", nil })

		b.wantWrites("small")
		oversized.want(t, ".", request.ErrTooLarge)
		small.want(t, ".", nil)
	})
}

// Callers share only if they would send the same requests, and the stored value is the one that was sent.
func TestSharedUpdate_WhoShares(t *testing.T) {
	type embedding struct{ *sharedText }
	for _, test := range []struct {
		name, policy, writes string
		wrap                 func(*sharedText) kv.Bucket
	}{
		{"same options", "lww", "{ {abc", func(b *sharedText) kv.Bucket { return &kv.Handle{Bucket: b} }},
		{"R", "lww", "{ {a {abc", func(b *sharedText) kv.Bucket { return kv.Handle{Bucket: b, R: request.All} }},
		{"W", "lww", "{ {a {abc", func(b *sharedText) kv.Bucket { return kv.Handle{Bucket: b, W: request.All} }},
		{"timeout", "lww", "{ {a {abc", func(b *sharedText) kv.Bucket { return kv.Handle{Bucket: b, Timeout: time.Minute} }},
		{"embedding type", "lww", "{ {a {ab {abc", func(b *sharedText) kv.Bucket { return embedding{b} }},
		{"document", "merge", "{ {a {ab {abc", func(b *sharedText) kv.Bucket { return b }},
	} {
		t.Run(test.name, func(t *testing.T) {
			withSharedText(t, func(t *testing.T, b *sharedText) {
				b.edit(func() {
					b.policy = test.policy
					b.history = append(b.history, "{")
				})
				b.start(appendText("a"))
				b.startOn(t.Context(), test.wrap(b), appendText("b"))
				b.startOn(t.Context(), test.wrap(b), appendText("c"))
				b.wantWrites(test.writes)
			})
		})
	}
}

// A member inherits the attributes that an earlier one has set, and an invalid attribute fails only its caller.
func TestSharedUpdate_Attributes(t *testing.T) {
	withSharedText(t, func(t *testing.T, b *sharedText) {
		var seen request.Sibling
		errs := make([]error, 3)
		for i, merged := range []request.Merged{{TTL: time.Hour, ContentType: "text/plain", Meta: map[string]string{"by": "a"}}, {TTL: 1}, {}} {
			b.callers.Go(func() {
				_, errs[i] = request.UpdateWith(t.Context(), b, "k", func(siblings []request.Sibling) (request.Merged, error) {
					seen = siblings[0]
					merged.Data = fmt.Append(seen.Data, i)
					return merged, nil
				})
			})
			synctest.Wait()
		}

		b.wantWrites(".02")
		if errs[0] != nil || !errors.Is(errs[1], request.ErrBadValue) || errs[2] != nil {
			t.Errorf("returned %v", errs)
		}
		if o := b.options; o.TTL != time.Hour || o.ContentType != "text/plain" || o.Meta["by"] != "a" {
			t.Errorf("stored with %+v", o)
		}
		if seen.Expires.Sub(seen.Modified) != time.Hour || seen.ContentType != "text/plain" || seen.Size != 2 {
			t.Errorf("the last caller saw %+v", seen)
		}
	})
}

// Waiters fail after two requests, whether those are reads or the sends of one write.
func TestSharedUpdate_Outage(t *testing.T) {
	withSharedText(t, func(t *testing.T, b *sharedText) {
		b.edit(func() { b.getErr = request.ErrTimeout })
		wantWaitersToFail(t, b)
	})
	withSharedText(t, func(t *testing.T, b *sharedText) {
		b.edit(func() { b.allPutErr = request.ErrTimeout })
		b.start(appendText("a"))
		time.Sleep(duringWrite)
		wantWaitersToFail(t, b)
	})
}

func wantWaitersToFail(t *testing.T, b *sharedText) {
	t.Helper()
	var last *textCall
	for range 100 {
		last = b.start(appendText("x"))
	}

	b.wantWrites("")
	last.want(t, "", request.ErrTimeout)
	last.wantOutcome(t, request.None)
	if last.elapsed > 2*roundTrip {
		t.Errorf("the last waiter failed after %v", last.elapsed)
	}
}

// At twice the key's capacity, callers that give up keep most of it, whether or not their deadlines are known.
func TestSharedUpdate_Overload(t *testing.T) {
	const callers, timeout = 1000, 503 * time.Millisecond
	for _, test := range []struct {
		work        time.Duration
		groupSize   int
		hasDeadline bool
	}{{5 * time.Millisecond, 5, true}, {5 * time.Millisecond, 5, false}, {100 * time.Millisecond, 1, true}, {100 * time.Millisecond, 1, false}} {
		withSharedText(t, func(t *testing.T, b *sharedText) {
			var succeeded atomic.Int64
			for range callers {
				b.callers.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), timeout)
					defer cancel()
					if !test.hasDeadline {
						ctx = hiddenDeadline{ctx}
					}
					_, err := request.Update(ctx, b, "k", func(s []request.Sibling) ([]byte, error) {
						time.Sleep(test.work)
						return s[0].Data, nil
					})
					if err == nil {
						succeeded.Add(1)
					}
				})
				time.Sleep((test.work + 2*roundTrip/time.Duration(test.groupSize)) / 2)
			}
			b.callers.Wait()
			time.Sleep(time.Second) // for a write whose callers have all left

			capacity := callers/2 + float64(timeout)/float64(test.work+2*roundTrip/time.Duration(test.groupSize))
			share := float64(succeeded.Load()) / capacity
			t.Logf("%+v: %.2f of the capacity", test, share)
			if share < 0.7 {
				t.Errorf("%+v: too few updates succeeded", test)
			}
		})
	}
}

type hiddenDeadline struct{ context.Context }

func (hiddenDeadline) Deadline() (time.Time, bool) { return time.Time{}, false }

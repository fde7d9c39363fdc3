package api_test

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// failingStore fails the reads or the writes of the key "bad". Every key holds the value 1, and every call takes a
// millisecond.
type failingStore struct {
	slowStore
	readErr, writeErr error
}

func (s failingStore) call(key string, err error) error {
	time.Sleep(time.Millisecond)
	if key != "bad" {
		return nil
	}
	return err
}

func (s failingStore) Get(_ context.Context, _, key string, _ request.ReadOptions) (request.Value, error) {
	value := request.Value{ETag: "tag", Siblings: []request.Sibling{{ID: "tag", Data: []byte("1"), Size: 1}}}
	return value, s.call(key, s.readErr)
}

func (s failingStore) Put(_ context.Context, _, key string, _ []byte, _ request.WriteOptions) (request.Receipt, error) {
	return request.Receipt{}, s.call(key, s.writeErr)
}

func (s failingStore) Delete(ctx context.Context, bucket, key string, o request.WriteOptions) (request.Receipt, error) {
	return s.Put(ctx, bucket, key, nil, o)
}

func (s failingStore) Renew(ctx context.Context, bucket, key string, o request.WriteOptions) (request.Receipt, error) {
	return s.Put(ctx, bucket, key, nil, o)
}

// checkFirstReply sends each piece of input in a write of its own, and compares the first reply with a pattern in which
// "..." stands for any text.
func (s failingStore) checkFirstReply(t *testing.T, pattern string, pieces ...string) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		s.fakeNode = &fakeNode{}
		l, _, end := serveRedis(t, s, 2)
		defer end()
		conn := l.dial()
		go func() {
			for _, piece := range pieces {
				if _, err := io.WriteString(conn, piece+"\r\n"); err != nil {
					return // the reply has arrived, and the server has closed
				}
			}
		}()

		reply := strings.TrimSpace(must.Get(bufio.NewReader(conn).ReadString('\n'))(t))
		prefix, suffix, _ := strings.Cut(pattern, "...")
		if !strings.HasPrefix(reply, prefix) || !strings.HasSuffix(reply, suffix) {
			t.Errorf("%q: got %q, want %q", pieces, reply, pattern)
		}
	})
}

// A write that has failed never gets the reply of one whose key is missing or whose condition is false.
func TestRedis_ErrorIsNoResult(t *testing.T) {
	starved := failingStore{writeErr: request.ErrPrecondition}
	for _, command := range []string{"INCR bad", "GETSET bad 2", "GETDEL bad", "APPEND bad 2", "SET bad 2 XX", "EXPIRE bad 9 NX", "GETEX bad EX 9"} {
		starved.checkFirstReply(t, "-TRYAGAIN concurrent commands...; not stored", command)
	}

	dropped := failingStore{writeErr: request.ErrNoBucket}
	for _, command := range []string{"SET bad 2", "MSET bad 2", "INCR bad", "GETSET bad 2"} {
		dropped.checkFirstReply(t, "-ERR ...; not stored", command)
	}

	onlyFallbacks := failingStore{writeErr: fmt.Errorf("%w: %w", request.ErrNotFound, request.ErrNoReplica)}
	for _, command := range []string{"DEL bad", "EXPIRE bad 9"} {
		onlyFallbacks.checkFirstReply(t, "-TRYAGAIN ...; not stored", command)
	}
}

// Clients repeat a command that fails with TRYAGAIN, along with the rest of its pipeline.
func TestRedis_TryAgainOnlyIfRetryIsSafe(t *testing.T) {
	rejected := failingStore{readErr: request.ErrNotReady, writeErr: request.ErrNotReady}
	for _, command := range []string{"GET bad", "MGET good bad", "SET bad 2", "INCR bad", "GETSET bad 2"} {
		rejected.checkFirstReply(t, "-TRYAGAIN ...", command)
		rejected.checkFirstReply(t, "-UNAVAILABLE ...", command+"\r\nINCR good")
		rejected.checkFirstReply(t, "-UNAVAILABLE ...", command, "INCR good")
		rejected.checkFirstReply(t, "-UNAVAILABLE ...", command, "GET good", "INCR good")
	}
	rejected.checkFirstReply(t, "-UNAVAILABLE ...; may be stored", "MSET good 1 bad 2")

	failingStore{writeErr: request.ErrTimeout}.checkFirstReply(t, "-UNAVAILABLE ...; may be stored", "INCR bad")
	failingStore{readErr: request.ErrTimeout}.checkFirstReply(t, "-TRYAGAIN ...; not stored", "INCR bad")
}

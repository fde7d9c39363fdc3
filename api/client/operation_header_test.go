package client_test

import (
	"errors"
	"io"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/api/problem"
	"github.com/hengedb/henge/api/wire"
	"github.com/hengedb/henge/internal/testutil/must"
	"github.com/hengedb/henge/replication/request"
)

// A write has the header with which net/http resends it only while its node has recently rejected the other.
func TestOperationHeader_OldOneOnlyAfterRejection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rejectedID = "rejected"
		node := openNode(t).Handler()
		sent := make(chan string, 100)
		b := dialWithoutFrames(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			for _, name := range []string{wire.Operation, wire.Idempotency} {
				if id := r.Header.Get(name); id != "" && !asksForTime(r) {
					sent <- name + " " + id
				}
			}
			if r.Header.Get(wire.Operation) != rejectedID {
				node.ServeHTTP(w, r)
				return
			}
			must.Get(io.Copy(io.Discard, r.Body))(t)
			problem.Write(w, problem.Of(problem.Field(wire.Operation, request.ErrBadValue))) // as a node of 0.14.0 does
		})).Bucket("default")

		wantSent := func(want ...string) {
			t.Helper()
			var got []string
			for len(sent) > 0 {
				got = append(got, <-sent)
			}
			if !slices.Equal(got, want) {
				t.Errorf("sent %q, want %q", got, want)
			}
		}

		must.Get(b.Put(t.Context(), "k", []byte("v"), request.WriteOptions{OpID: "a"}))(t)
		wantSent("Henge-Operation a")

		// The rejected request does not make the outcome of a failure unknown.
		_, err := b.Put(t.Context(), "k", []byte("w"), request.WriteOptions{OpID: rejectedID, IfNoneMatch: "*"})
		if !errors.Is(err, request.ErrPrecondition) || request.OutcomeOf(err) != request.None {
			t.Errorf("a put of an existing key returned %v, want a failed precondition with the outcome none", err)
		}
		wantSent("Henge-Operation rejected", "Idempotency-Key rejected")

		must.Get(b.Delete(t.Context(), "k", request.WriteOptions{OpID: "b"}))(t)
		wantSent("Idempotency-Key b")

		time.Sleep(time.Minute)
		must.Get(b.Delete(t.Context(), "k", request.WriteOptions{OpID: "c"}))(t)
		wantSent("Henge-Operation c")
	})
}

package message

import (
	"errors"
	"testing"

	"github.com/hengedb/henge/replication/request"
	"github.com/hengedb/henge/storage"
)

// The errors that nodes recognize by their text keep the wording of the released versions.
func TestErrorText_Golden(t *testing.T) {
	for err, want := range map[error]string{storage.ErrStalled: textStalled, storage.ErrNoEpochs: textNoEpochs} {
		if err.Error() != want {
			t.Errorf("the error reads %q, but released nodes expect %q", err, want)
		}

		received := toWireError(ToClientError(err)).toError()
		if got := IsStalled(received); got != errors.Is(err, storage.ErrStalled) {
			t.Errorf("IsStalled(%q) = %t", received, got)
		}
		if got := LacksEpochs(request.ReplicaResult{Detail: received.Error()}); got != errors.Is(err, storage.ErrNoEpochs) {
			t.Errorf("LacksEpochs(%q) = %t", received, got)
		}
	}
}

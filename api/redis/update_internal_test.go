package redis

import (
	"bytes"
	"testing"
	"time"

	"github.com/hengedb/henge/internal/feature/update"
)

// Only an unconditional delete that succeeds requests a tombstone for a missing key.
func TestEvaluate_DeleteOfMissingKey(t *testing.T) {
	server := New(Options{})
	for command, want := range map[string]bool{
		"GETDEL k":                         true,
		"SET k v PXAT 1":                   true,
		"EVAL k redis.call('DEL','k') 1 k": true,
		"EVAL k redis.call('DEL','k');error('x') 1 k": false,
		"DELIFEQ k v": false,
		"HDEL k f":    false,
	} {
		state := &update.State{Key: "k", Now: time.Now()}
		reply := server.Evaluate(t.Context(), state, encodeRESP(bytes.Fields([]byte(command))))
		if state.WasDeleted != want {
			t.Errorf("%s: WasDeleted is %v after the reply %q", command, state.WasDeleted, reply)
		}
	}
}

//go:build long

package write

import (
	"errors"
	"testing"

	"github.com/hengedb/henge/replication/internal/datapath/placement"
	"github.com/hengedb/henge/replication/internal/message"
)

func TestDecodeWriteAck_RequiresFsync(t *testing.T) {
	for name, tc := range map[string]struct {
		unsynced bool
		body     []byte
		ok       bool
	}{
		"ack after fsync":              {body: new(message.Join).Ack(), ok: true},
		"no fsync for a synced put":    {body: []byte{0}},
		"no fsync for an unsynced put": {unsynced: true, body: []byte{0}, ok: true},
		"empty response":               {unsynced: true, body: nil},
	} {
		t.Run(name, func(t *testing.T) {
			var a writeAck
			if err := a.decode(tc.body, placement.Params{SkipFsync: tc.unsynced}); (err == nil) != tc.ok || err != nil && !errors.Is(err, message.ErrMalformed) {
				t.Errorf("accepted: %v", err)
			}
			if tc.ok && a.durable == tc.unsynced {
				t.Errorf("durable %v", a.durable)
			}
		})
	}
}

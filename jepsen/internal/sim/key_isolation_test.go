package sim

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hengedb/henge/internal/testutil/must"
)

// Some calls of the selected keys are held, and so are some responses, which name no key. Other keys have no faults.
func TestKeyIsolation_HoldsOnlySelectedKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const keys, method, heldDelay = 200, 3, 10 * time.Millisecond
		n := NewNetwork(1)
		listener := must.Get(n.Host("b").Listen("b:" + portRPC))(t)
		n.setReordering(reordering{keys: newKeyIsolation(1, []string{"seq"}, time.Second)})

		// isHeld sends a frame, which must arrive whole.
		isHeld := func(from, to net.Conn, body string) bool {
			began := time.Now()
			sent := append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
			must.Get(from.Write(sent))(t)
			received := make([]byte, len(sent))
			must.Get(io.ReadFull(to, received))(t)
			if string(received) != string(sent) {
				t.Fatalf("received %q, want %q", received, sent)
			}
			return time.Since(began) > heldDelay
		}

		for prefix, wantsFaults := range map[string]bool{"seq": true, "other": false} {
			held := 0
			for i := range keys {
				caller := must.Get(n.Host("a").Dial(t.Context(), "b:"+portRPC))(t)
				server := must.Get(listener.Accept())(t)
				if isHeld(caller, server, fmt.Sprintf("%c\x01%c%s%d", kindCall, method, prefix, i)) {
					held++
				}
			}
			if (held > 0) != wantsFaults || held == keys {
				t.Errorf("%d of %d calls with the prefix %q were held", held, keys, prefix)
			}
		}

		caller := must.Get(n.Host("a").Dial(t.Context(), "b:"+portRPC))(t)
		server := must.Get(listener.Accept())(t)
		n.reordering.keys.keys["seq0"] = &keyFaults{isolations: []isolation{{node: "b", until: time.Now().Add(time.Second), holdsOut: true}}, maxIsolations: 1}
		if isHeld(caller, server, fmt.Sprintf("%c\x01%cseq0", kindCall, method)) {
			t.Error("a call was held although its recipient's incoming messages are not")
		}
		if isHeld(server, caller, fmt.Sprintf("%c\x02", kindResponse)) {
			t.Error("the response to another call was held")
		}
		if !isHeld(server, caller, fmt.Sprintf("%c\x01", kindResponse)) {
			t.Error("the response of an isolated node was not held")
		}
	})
}

// A node forwards a retried write with a JSON header, whose key would otherwise escape all faults.
func TestKeyIsolation_FindsKeyInJSONHeader(t *testing.T) {
	header := must.Get(json.Marshal(map[string][]byte{"key": []byte("seq7_")}))(t)
	ki := newKeyIsolation(1, []string{"seq"}, time.Second)
	if keys := ki.keysIn(header); len(keys) != 1 || keys[0] != ki.keys["seq7"] {
		t.Errorf("found the keys %v in %s", keys, header)
	}
}

// Nodes that are isolated together still reach each other.
func TestKeyIsolation_HoldsOnlyLinksAcrossSplit(t *testing.T) {
	split := isolation{node: "n0", splitSeed: 1, until: time.Now().Add(time.Hour), holdsIn: true, holdsOut: true}
	var inside, outside []string
	for i := 1; i < 30; i++ {
		node := fmt.Sprint("n", i)
		if split.delayOf(directedLink{from: "n0", to: node}, frame{}) == 0 {
			inside = append(inside, node)
		} else {
			outside = append(outside, node)
		}
	}
	if len(inside) == 0 || len(outside) < 2 {
		t.Fatalf("the sides are %v and %v", inside, outside)
	}

	if split.delayOf(directedLink{from: outside[0], to: inside[0]}, frame{}) == 0 {
		t.Error("a message across the split was not held")
	}
	if split.delayOf(directedLink{from: outside[0], to: outside[1]}, frame{}) != 0 {
		t.Error("a message within the other side was held")
	}
}

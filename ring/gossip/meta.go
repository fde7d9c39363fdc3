package gossip

import (
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"unicode/utf8"

	"github.com/hashicorp/memberlist"

	"github.com/hengedb/henge/internal/bytereader"
	"github.com/hengedb/henge/ring"
)

const (
	metaVersion  = 1
	flagLeaving  = 1 << 0
	flagSecured  = 1 << 1 // the node has the cluster secret
	clusterBytes = 16
	maxStringLen = 255 // the length prefix is one byte
)

var errMeta = errors.New("malformed metadata")

// encodeMeta encodes a process's gossip metadata, as drawn in the package comment. It fails if a string or the total is
// too long.
func encodeMeta(p ring.Peer) ([]byte, error) {
	flags := byte(0)
	if p.Leaving {
		flags |= flagLeaving
	}
	if p.Secured {
		flags |= flagSecured
	}

	b := []byte{metaVersion, flags}
	b = binary.BigEndian.AppendUint64(b, uint64(p.ID))
	b = binary.BigEndian.AppendUint64(b, p.Nonce)
	cluster, err := hex.DecodeString(p.Cluster)
	if err != nil || !isValidClusterID(cluster) {
		return nil, fmt.Errorf("cluster id %.40q: want 32 hexadecimal digits, or none", p.Cluster)
	}
	b = append(append(b, byte(len(cluster))), cluster...)
	b = binary.BigEndian.AppendUint64(b, p.Doc.Era.Number)
	b = binary.BigEndian.AppendUint64(b, p.Doc.Era.Random)
	b = binary.BigEndian.AppendUint64(b, p.Doc.Version)
	b = append(b, p.Doc.Hash[:]...)
	for _, text := range []string{p.Name, p.Zone, p.HTTP, p.RPC} {
		if len(text) > maxStringLen || !utf8.ValidString(text) {
			return nil, fmt.Errorf("%.40q has %d bytes; want at most %d, in UTF-8", text, len(text), maxStringLen)
		}
		b = append(append(b, byte(len(text))), text...)
	}

	if p.Level > 0 {
		b = append(b, byte(p.Level))
	}
	if len(b) > memberlist.MetaMaxSize {
		return nil, fmt.Errorf("name, zone and addresses are %d bytes too long for gossip: shorten them", len(b)-memberlist.MetaMaxSize)
	}
	return b, nil
}

func isValidClusterID(id []byte) bool { return len(id) == 0 || len(id) == clusterBytes }

// decodeMeta is the inverse of encodeMeta. It ignores trailing bytes, which later releases may use for new fields.
func decodeMeta(b []byte) (ring.Peer, error) {
	// A read past the end returns nothing, so truncation is checked once, after the last field.
	d := bytereader.New(b, errMeta)
	header := d.Take(2)
	p := ring.Peer{ID: ring.NodeID(d.Uint64()), Nonce: d.Uint64()}
	cluster := d.Take(int(d.Byte()))
	p.Cluster = hex.EncodeToString(cluster)
	p.Doc.Era = ring.Era{Number: d.Uint64(), Random: d.Uint64()}
	p.Doc.Version = d.Uint64()
	copy(p.Doc.Hash[:], d.Take(len(p.Doc.Hash)))

	valid := true
	for _, field := range []*string{&p.Name, &p.Zone, &p.HTTP, &p.RPC} {
		*field = string(d.Take(int(d.Byte())))
		valid = valid && utf8.ValidString(*field)
	}
	if d.More() { // the format level, which release 0.1.0 does not send
		p.Level = int(d.Byte())
	}

	switch {
	case d.Err() != nil:
		return ring.Peer{}, fmt.Errorf("%w: truncated at %d bytes", errMeta, len(b))
	case header[0] != metaVersion:
		return ring.Peer{}, fmt.Errorf("%w: version %d", errMeta, header[0])
	case p.ID == 0 || !isValidClusterID(cluster) || !valid:
		return ring.Peer{}, fmt.Errorf("%w: no id, invalid cluster id of %d bytes, or invalid UTF-8", errMeta, len(cluster))
	}

	p.Leaving = header[1]&flagLeaving != 0
	p.Secured = header[1]&flagSecured != 0
	return p, nil
}

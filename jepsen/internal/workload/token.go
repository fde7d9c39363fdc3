package workload

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"

	"github.com/hengedb/henge/replication/request"
)

// The layout of a context token, the encoded causal context that clients receive. A header with the format version and
// the highest timestamp precedes the version vector. Operation IDs and a MAC follow it, and verifying the MAC requires
// the cluster's secret.
const (
	tokenVersion = 1
	headerBytes  = 1 + 8
	macBytes     = 16
	actorBytes   = 8
)

// Covers decodes the version vector in a context token. Each entry has the form "actor-counter", like a sibling's ID,
// and covers all of that actor's dots up to the counter. Tokens are opaque to applications; checkers decode them to
// verify what the cluster reports. Covers returns an error if the format is unknown.
func Covers(token request.Context) ([]string, error) {
	if token == "" {
		return nil, nil
	}
	raw, err := base64.RawURLEncoding.DecodeString(string(token))
	if err != nil {
		return nil, fmt.Errorf("context token: %w", err)
	}
	if len(raw) < headerBytes+1+macBytes || raw[0] != tokenVersion {
		return nil, fmt.Errorf("context token %x has an unknown format", raw)
	}
	body := raw[headerBytes : len(raw)-macBytes]
	count, n := binary.Uvarint(body)
	if n <= 0 {
		return nil, fmt.Errorf("context token %x has an invalid entry count", raw)
	}
	body = body[n:]
	var dots []string
	for range count {
		if len(body) < actorBytes {
			return nil, fmt.Errorf("context token %x is truncated", raw)
		}
		actor := binary.BigEndian.Uint64(body)
		counter, n := binary.Uvarint(body[actorBytes:])
		if n <= 0 {
			return nil, fmt.Errorf("context token %x is truncated", raw)
		}
		dots = append(dots, fmt.Sprintf("%016x-%x", actor, counter))
		body = body[actorBytes+n:]
	}
	return dots, nil // ignore the rest of the token: its operation IDs are not part of the version vector
}

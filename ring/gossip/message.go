package gossip

import (
	"bytes"
	"compress/lzw"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
)

// Memberlist limits the size of each decompressed message to 40 MiB, but a small packet can nest many of them. This file
// limits their sum.

// The first byte of memberlist's messages.
const (
	compoundMessage   = 7
	compressedMessage = 9 // sent only by early releases
	checksumHeader    = 12
)

// maxPacketBytes limits the decompressed contents of a packet. Senders fill at most 1,400 bytes.
const maxPacketBytes = 64 << 10

// checkPacket returns an error if the compressed messages in a packet, at any depth, exceed maxPacketBytes.
func checkPacket(packet []byte) error {
	packet, _, err := memberlist.RemoveLabelHeaderFromPacket(packet)
	if err != nil {
		return err
	}
	if len(packet) >= 5 && packet[0] == checksumHeader {
		packet = packet[5:]
	}

	budget := maxPacketBytes
	for pending := [][]byte{packet}; len(pending) > 0; pending = pending[1:] {
		message := pending[0]
		switch {
		case len(message) < 2: // memberlist rejects it
		case message[0] == compoundMessage:
			pending = append(pending, splitCompound(message[1:])...)
		case message[0] == compressedMessage:
			contents, err := decompress(bytes.NewReader(message[1:]), budget)
			if err != nil {
				return err
			}
			budget -= len(contents)
			pending = append(pending, contents)
		}
	}
	return nil
}

// splitCompound returns the complete parts of a compound message, which has a one-byte count, a two-byte length for
// each part, and then the parts.
func splitCompound(b []byte) (parts [][]byte) {
	count := int(b[0])
	start := 1 + 2*count
	for i := 0; i < count && start <= len(b); i++ {
		end := start + int(binary.BigEndian.Uint16(b[1+2*i:]))
		if end <= len(b) {
			parts = append(parts, b[start:end])
		}
		start = end
	}
	return parts
}

// decompress reads a compressed message, and returns its contents, which have 1 to limit bytes.
func decompress(r io.Reader, limit int) ([]byte, error) {
	var message struct {
		Algo uint8
		Buf  []byte
	}
	if err := codec.NewDecoder(r, &codec.MsgpackHandle{}).Decode(&message); err != nil {
		return nil, err
	}

	decompressor := lzw.NewReader(bytes.NewReader(message.Buf), lzw.LSB, 8)
	contents, err := io.ReadAll(io.LimitReader(decompressor, int64(limit)+1))
	if err != nil {
		return nil, err
	}
	if len(contents) == 0 || len(contents) > limit {
		return nil, fmt.Errorf("compressed gossip message is empty or exceeds %d bytes", limit)
	}
	return contents, nil
}

package gossip

import (
	"bufio"
	"bytes"
	"compress/lzw"
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"
)

// Memberlist v0.6.0 panics on some malformed messages, and decompresses without a limit. Its v0.7.0 fixes that, but
// requires a release of hashicorp/go-metrics that breaks the build of every program that also imports hashicorp/raft
// v1.7.3 or Vault's SDK. This file therefore rejects those messages. It can go once we can require v0.7.0.

// The first byte of memberlist's messages.
const (
	pushPullMessage   = 6
	compoundMessage   = 7
	userMessage       = 8
	compressedMessage = 9 // sent only by early releases
	checksumHeader    = 12
	labelHeader       = 244
)

const (
	// maxStreamBytes limits a stream's message, before and after decompression. The states of maxProcesses processes
	// take less than 6 MiB.
	maxStreamBytes = 20 << 20
	// maxPacketBytes limits the decompressed contents of a packet. Senders fill at most 1,400 bytes.
	maxPacketBytes = 64 << 10
	// versionCount is the length of a process's version list: the minimum, maximum and current version of two protocols.
	versionCount = 6
)

// checkStream reads a stream's message as far as necessary, and returns an error if memberlist must not parse it.
func checkStream(stream io.Reader) error {
	r := bufio.NewReader(stream)
	kind, err := r.ReadByte()
	if err == nil && kind == labelHeader {
		kind, err = skipLabel(r)
	}
	if err != nil {
		return err
	}

	if kind == compressedMessage {
		message, err := decompress(r, maxStreamBytes)
		if err != nil {
			return err
		}
		kind = message[0]
		r = bufio.NewReader(bytes.NewReader(message[1:]))
	}

	switch kind {
	case userMessage:
		return errors.New("unexpected user message in gossip stream")
	case pushPullMessage:
		return checkStates(r)
	}
	return nil
}

// skipLabel skips a length-prefixed label, and returns the byte after it.
func skipLabel(r *bufio.Reader) (byte, error) {
	size, err := r.ReadByte()
	if err != nil {
		return 0, err
	}
	if _, err := r.Discard(int(size)); err != nil {
		return 0, err
	}
	return r.ReadByte()
}

// checkStates checks the process states of a push/pull message. The structs have all of memberlist's fields, in its
// order, because MessagePack may also encode a struct as an array.
func checkStates(r io.Reader) error {
	decoder := codec.NewDecoder(r, &codec.MsgpackHandle{})
	var header struct {
		Nodes, UserStateLen int
		Join                bool
	}
	if err := decoder.Decode(&header); err != nil {
		return err
	}

	for range header.Nodes {
		var state struct {
			Name        string
			Addr        []byte
			Port        uint16
			Meta        []byte
			Incarnation uint32
			State       memberlist.NodeStateType
			Vsn         []uint8
		}
		if err := decoder.Decode(&state); err != nil {
			return err
		}
		if len(state.Vsn) < versionCount {
			return fmt.Errorf("gossip state has %d protocol versions, want %d", len(state.Vsn), versionCount)
		}
	}
	return nil
}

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

package tap

import (
	"bytes"
	"encoding/binary"
	"errors"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hengedb/henge/jepsen/internal/nemesis/link"
)

// The layout of an Ethernet frame that carries IPv4.
const (
	headerBytes    = 14 // destination MAC, source MAC, EtherType
	typeIPv4       = 0x0800
	typeARP        = 0x0806
	protocolOffset = headerBytes + 9
	protocolUDP    = 17
	protocolTCP    = 6
	destPortOffset = headerBytes + 20 + 2 // the kernel sends no IP options
	destNodeOffset = headerBytes + 19     // last byte of the destination IP address
)

// maxDelayedFrames limits the buffer of delayed Ethernet frames to 150 MB. Like a real switch, we drop further
// frames when it is full.
const maxDelayedFrames = 16 << 10

// softSwitch forwards Ethernet frames between TAP devices.
type softSwitch struct {
	table   *link.Table
	ports   []*os.File
	tasks   sync.WaitGroup
	delayed atomic.Int64 // number of Ethernet frames held back to simulate latency
}

// newSoftSwitch starts one forwarding goroutine per port.
func newSoftSwitch(table *link.Table, ports []*os.File) *softSwitch {
	e := &softSwitch{table: table, ports: ports}
	for i := range ports {
		e.tasks.Go(func() { e.readLoop(i) })
	}
	return e
}

// close waits for the forwarding goroutines. The caller must close the TAP devices first. Ethernet frames that are
// still delayed are dropped.
func (e *softSwitch) close() { e.tasks.Wait() }

// readLoop forwards the Ethernet frames that the given node sends, until its TAP device is closed.
func (e *softSwitch) readLoop(from int) {
	buffer := make([]byte, headerBytes+mtu)
	for {
		n, err := e.ports[from].Read(buffer)
		if errors.Is(err, os.ErrClosed) {
			return
		}
		if err != nil || n < headerBytes {
			continue // reads from a TAP device fail until its interface is up
		}
		e.forward(from, buffer[:n])
	}
}

// forward sends an IPv4 frame to the node that owns its destination address, and broadcasts an ARP frame.
func (e *softSwitch) forward(from int, frame []byte) {
	kind := binary.BigEndian.Uint16(frame[12:])
	for to := range e.ports {
		switch {
		case to == from:
		case kind == typeARP:
			e.writeFrame(to, frame)
		case kind == typeIPv4 && len(frame) > destNodeOffset && int(frame[destNodeOffset]) == to+1:
			e.sendWithFaults(link.Pair{From: from, To: to}, frame)
		}
	}
}

// sendWithFaults delivers, delays, duplicates or drops an Ethernet frame, according to the faults of link p in the
// link.Table.
func (e *softSwitch) sendWithFaults(p link.Pair, frame []byte) {
	tcpPort := 0
	if len(frame) > destPortOffset+1 && frame[protocolOffset] == protocolTCP {
		tcpPort = int(binary.BigEndian.Uint16(frame[destPortOffset:]))
	}
	if e.table.IsFiltered(p, len(frame)-headerBytes, tcpPort) {
		return
	}

	datagram := len(frame) > protocolOffset && frame[protocolOffset] == protocolUDP
	for _, wait := range e.table.Fate(p, datagram) {
		switch {
		case wait == 0:
			e.writeFrame(p.To, frame)
		case e.delayed.Add(1) > maxDelayedFrames:
			e.delayed.Add(-1)
		default:
			later := bytes.Clone(frame)
			time.AfterFunc(wait, func() {
				e.delayed.Add(-1)
				e.writeFrame(p.To, later)
			})
		}
	}
}

// writeFrame sends an Ethernet frame to a node's TAP device. It ignores errors, so a device that is congested or
// closing drops the frame.
func (e *softSwitch) writeFrame(to int, frame []byte) { _, _ = e.ports[to].Write(frame) }

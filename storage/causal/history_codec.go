package causal

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// Every write stores and replicates the history of its document, so that is encoded compactly, and so are the two lists that
// repeat its contents. With 128 records, the document is then about a fifth larger than without a history, instead of twice as
// large (TestIncrement_Bytes in package document). The history follows the generation:
//
//	history   count │ Written of each record │ length of the rest, which has for each record:
//	          flags 1 B │ path │ By and At │ Entry │ Hash 4 B │ Removed │ Sum (varint)
//	context   timestamp 8 B │ count, and for each dot:
//	          actor 8 B │ record 1 B │ counter
//	ops       count, and for each operation:
//	          dot and timestamp │ op 16 B
//
// A record omits what its flags imply. Its path is the distance to the previous record with the same one (1 B), or else 0 and
// the path's hash (8 B). A removal marker omits its counter if that is the date of a record, and names the first such record,
// counted from 1. Dots and timestamps are encoded relative to an earlier one.
//
// Most writes only pass the history on, so Decode reads only the timestamps that the markers need. To decode the records too would
// make an increment half as expensive again. Like the entries of a document, they are therefore validated only when they are used.

// The flags of an encoded ReplacedEntry, above the two bits of its kind.
const (
	replacedKindMask   = 1<<2 - 1
	replacedIsRemoved  = 1 << 2 // Removed equals Entry
	replacedHasRemoved = 1 << 3 // Removed is another dot, which follows
	replacedIsFinal    = 1 << 4
	replacedSamePath   = 1 << 5 // as the previous record

	// By and At follow if these two bits are 0. The usual write has created the entry that the previous record at its path has
	// replaced. If the document expires as a whole, it has created an expiry entry next.
	replacedByMask       = 3 << 6
	replacedBySameWrite  = 1 << 6
	replacedByEntry      = 2 << 6
	replacedByAfterEntry = 3 << 6
)

// minEventSize is the minimum encoded size of an event; see minDotSize.
const minEventSize = 2

func (r *ReplacedEntry) encodedFlags() byte {
	flags := byte(r.Kind)
	if r.Removed == r.Entry {
		flags |= replacedIsRemoved
	} else if r.Removed != (Dot{}) {
		flags |= replacedHasRemoved
	}
	if r.IsFinal {
		flags |= replacedIsFinal
	}
	return flags
}

// An event is a dot with its timestamp.
type event struct {
	dot   Dot
	stamp Stamp
}

func (r *ReplacedEntry) write() event { return event{r.By, r.At} }

func (r *ReplacedEntry) entry() event { return event{r.Entry, r.Written} }

func (e event) next() event { return event{Dot{e.dot.Actor, e.dot.Counter + 1}, e.stamp + 1} }

// direction says on which side of its base a dot is expected. One on the other side takes more bytes.
type direction uint64

const (
	later   direction = 1
	earlier direction = 1<<64 - 1 // -1
)

// maxDistance limits the distance between two counters.
const maxDistance = 1<<48 - 1

// distanceFrom returns 1 plus the distance between the counters of two dots, or 0 if that cannot stand for the dot.
func (d Dot) distanceFrom(base Dot, dir direction) uint64 {
	if distance := (d.Counter - base.Counter) * uint64(dir); d.Actor == base.Actor && distance < maxDistance {
		return distance + 1
	}
	return 0
}

// appendFrom appends the result of distanceFrom, and the dot itself if that is 0.
func (d Dot) appendFrom(dst []byte, base Dot, dir direction) []byte {
	if distance := d.distanceFrom(base, dir); distance > 0 {
		return binary.AppendUvarint(dst, distance)
	}
	return appendDot(append(dst, 0), d)
}

func (d *decoder) readDotFrom(base Dot, dir direction) Dot {
	if distance := d.Uvarint(maxDistance); distance > 0 {
		return Dot{base.Actor, base.Counter + (distance-1)*uint64(dir)}
	}
	dot := d.readDot()
	d.Check(dot.distanceFrom(base, dir) == 0)
	return dot
}

// appendFrom appends the difference in milliseconds as a varint, shifted by a bit that says whether the logical part follows.
func (s Stamp) appendFrom(dst []byte, base Stamp) []byte {
	millis := int64(s>>logicalBits) - int64(base>>logicalBits)
	logical := uint64(s % (1 << logicalBits))
	if logical == 0 {
		return binary.AppendVarint(dst, millis<<1)
	}
	return binary.AppendUvarint(binary.AppendVarint(dst, millis<<1|1), logical)
}

func (d *decoder) readStampFrom(base Stamp) Stamp {
	shifted := d.readInt()
	millis := base>>logicalBits + Stamp(shifted>>1)
	d.Check(millis < 1<<(64-logicalBits))
	if shifted&1 == 0 {
		return millis << logicalBits
	}

	logical := d.Uvarint(1<<logicalBits - 1)
	d.Check(logical != 0)
	return millis<<logicalBits | Stamp(logical)
}

// appendBefore appends an event that usually precedes its base.
func (e event) appendBefore(dst []byte, base event) []byte {
	return e.stamp.appendFrom(e.dot.appendFrom(dst, base.dot, earlier), base.stamp)
}

func (d *decoder) readEventBefore(base event) event {
	return event{d.readDotFrom(base.dot, earlier), d.readStampFrom(base.stamp)}
}

// A recordTable is a hash table of the records of a history. Its slots hold their positions, counted from 1. A map would take
// longer to build than the records take to decode.
type recordTable [2 * MaxReplaced]byte

// slot returns the slot of the record that has the given key, or else an empty one. keyOf returns the key at an index.
func (t *recordTable) slot(key uint64, keyOf func(i byte) uint64) *byte {
	const odd = 0x9e3779b97f4a7c15
	i := byte(key * odd >> 56)
	for t[i] != 0 && keyOf(t[i]-1) != key {
		i++
	}
	return &t[i]
}

// dateSlot returns the slot of the first record whose date is the given counter of a marker.
func (h *History) dateSlot(counter uint64) *byte {
	return h.firstByDate.slot(counter, func(i byte) uint64 { return markerCounter(h.written[i]) })
}

// indexDates fills h.firstByDate.
func (h *History) indexDates() {
	for i, written := range h.written {
		if first := h.dateSlot(markerCounter(written)); *first == 0 {
			*first = byte(i + 1)
		}
	}
}

// historyCoder has what the encoder and the decoder of a history both derive from the records so far.
type historyCoder struct {
	records    []ReplacedEntry
	lastByPath recordTable
}

// add must be called for each record in turn. It returns its flags, and the distance to the previous record with its path or 0.
func (c *historyCoder) add(i int) (flags, distance byte) {
	r := &c.records[i]
	last := c.lastByPath.slot(r.Path, func(j byte) uint64 { return c.records[j].Path })
	if *last != 0 {
		distance = byte(i+1) - *last
	}
	*last = byte(i + 1)

	flags = r.encodedFlags()
	if distance == 1 {
		flags |= replacedSamePath
	}
	switch successor := c.records[i-int(distance)].entry(); {
	case i > 0 && r.write() == c.records[i-1].write():
		flags |= replacedBySameWrite
	case distance > 0 && r.write() == successor:
		flags |= replacedByEntry
	case distance > 0 && r.write() == successor.next():
		flags |= replacedByAfterEntry
	}
	return flags, distance
}

// previousWrite returns the base of the write of record i.
func (c *historyCoder) previousWrite(i int) event {
	if i == 0 {
		return event{}
	}
	return c.records[i-1].write()
}

// entryBase returns the base of the entry of record i. The records of one write and kind are sorted by their entries.
func (c *historyCoder) entryBase(i int) (Dot, direction) {
	r := &c.records[i]
	if i > 0 && r.write() == c.records[i-1].write() && r.Kind == c.records[i-1].Kind {
		return c.records[i-1].Entry, later
	}
	return r.By, earlier
}

// newHistory takes ownership of at most MaxReplaced sorted records. It returns nil if there are none.
func newHistory(records []ReplacedEntry) *History {
	if len(records) == 0 {
		return nil
	}

	const usualSize = 12
	c := historyCoder{records: records}
	rest := make([]byte, 0, usualSize*len(records))
	h := &History{records: records, written: make([]Stamp, len(records))}
	h.encoded = binary.AppendUvarint(make([]byte, 0, usualSize*len(records)), uint64(len(records)))

	var previous Stamp
	for i := range records {
		rest = c.appendRecord(rest, i)
		h.written[i] = records[i].Written
		h.encoded = h.written[i].appendFrom(h.encoded, previous)
		previous = h.written[i]
	}

	h.encoded = append(binary.AppendUvarint(h.encoded, uint64(len(rest))), rest...)
	h.indexDates()
	return h
}

func (c *historyCoder) appendRecord(dst []byte, i int) []byte {
	r := &c.records[i]
	flags, distance := c.add(i)
	dst = append(dst, flags)
	if flags&replacedSamePath == 0 {
		dst = append(dst, distance)
	}
	if distance == 0 {
		dst = binary.BigEndian.AppendUint64(dst, r.Path)
	}

	if flags&replacedByMask == 0 {
		dst = r.write().appendBefore(dst, c.previousWrite(i))
	}
	base, dir := c.entryBase(i)
	dst = r.Entry.appendFrom(dst, base, dir)

	dst = binary.BigEndian.AppendUint32(dst, r.Hash)
	if flags&replacedHasRemoved != 0 {
		dst = appendDotAfter(dst, r.Entry.Actor, r.Removed)
	}
	if r.Kind == ReplacedCounter {
		dst = binary.AppendVarint(dst, r.Sum)
	}
	return dst
}

// readHistory returns a history that does not alias message, which is the decoder's whole input.
func (d *decoder) readHistory(message []byte) *History {
	start := len(message) - d.Len()
	h := &History{written: make([]Stamp, d.readCount(1, MaxReplaced))}
	d.Check(len(h.written) > 0)

	var previous Stamp
	for i := range h.written {
		previous = d.readStampFrom(previous)
		h.written[i] = previous
	}
	h.indexDates()

	size := len(d.Take(d.readSize()))
	h.encoded = bytes.Clone(message[start : len(message)-d.Len()])
	h.undecoded = h.encoded[len(h.encoded)-size:]
	return h
}

// decodeRecords sets h.records, unless they are set already. Malformed ones count as evicted, so a put that needs them is rejected.
func (h *History) decodeRecords() {
	if h.records != nil {
		return
	}

	d := newDecoder(h.undecoded)
	c := historyCoder{records: make([]ReplacedEntry, len(h.written))}
	for i := range c.records {
		c.records[i].Written = h.written[i]
		d.readRecord(&c, i)
	}
	if d.End() == nil {
		h.records = c.records
	}
}

func (d *decoder) readRecord(c *historyCoder, i int) {
	r := &c.records[i]
	flags := d.Byte()
	r.Kind = ReplacedKind(flags & replacedKindMask)
	r.IsFinal = flags&replacedIsFinal != 0

	distance := byte(1)
	if flags&replacedSamePath == 0 {
		distance = d.Byte()
	}
	successor := &c.records[max(i-int(distance), 0)] // a distance that is too large fails the check below
	r.Path = successor.Path
	if distance == 0 {
		r.Path = d.Uint64()
	}

	write := c.previousWrite(i)
	switch flags & replacedByMask {
	case 0:
		write = d.readEventBefore(write)
	case replacedByEntry:
		write = successor.entry()
	case replacedByAfterEntry:
		write = successor.entry().next()
	}
	r.By, r.At = write.dot, write.stamp
	r.Entry = d.readDotFrom(c.entryBase(i))

	r.Hash = d.readUint32()
	if flags&replacedIsRemoved != 0 {
		r.Removed = r.Entry
	} else if flags&replacedHasRemoved != 0 {
		r.Removed = d.readDotAfter(r.Entry.Actor)
	}
	if r.Kind == ReplacedCounter {
		r.Sum = d.readInt()
	}

	wantFlags, wantDistance := c.add(i)
	d.Check(flags == wantFlags && distance == wantDistance)
	d.Check(i == 0 || r.At < c.records[i-1].At || compareReplaced(c.records[i-1], *r) < 0)
}

func (d *decoder) readUint32() uint32 {
	if b := d.Take(4); len(b) == 4 {
		return binary.BigEndian.Uint32(b)
	}
	return 0
}

// latestWrite returns the base of the first operation, which equals it if the document has had only one actor.
func (c Context) latestWrite() event {
	latest := event{stamp: c.timestamp}
	if i := slices.IndexFunc(c.dots, func(d Dot) bool { return d.Counter < markerCounterBase }); i >= 0 {
		latest.dot = c.dots[i]
	}
	return latest
}

// appendWith appends the history, and the context and the operations of its document.
func (h *History) appendWith(dst []byte, c Context, ops []Operation) []byte {
	dst = binary.BigEndian.AppendUint64(append(dst, h.encoded...), uint64(c.timestamp))
	dst = binary.AppendUvarint(dst, uint64(len(c.dots)))
	for _, dot := range c.dots {
		position := *h.dateSlot(dot.Counter)
		dst = append(binary.BigEndian.AppendUint64(dst, uint64(dot.Actor)), position)
		if position == 0 {
			dst = binary.AppendUvarint(dst, dot.Counter)
		}
	}

	dst = binary.AppendUvarint(dst, uint64(len(ops)))
	previous := c.latestWrite()
	for _, op := range ops {
		version := event{op.Dot, op.Stamp}
		dst = append(version.appendBefore(dst, previous), op.Op[:]...)
		previous = version
	}
	return dst
}

// readWithHistory is the inverse of History.appendWith. It reuses the memory of o's lists.
func (d *decoder) readWithHistory(o *Object, message []byte) {
	h := d.readHistory(message)
	if d.Err() != nil {
		return
	}
	o.History = h

	c := &o.Context
	c.timestamp = Stamp(d.Uint64())
	c.dots = resize(c.dots, d.readCount(minDotSize, len(message)))
	for i := range c.dots {
		dot := &c.dots[i]
		dot.Actor = Actor(d.Uint64())
		position := d.Byte()
		if position == 0 {
			dot.Counter = d.Uint()
		} else if int(position) <= len(h.written) {
			dot.Counter = markerCounter(h.written[position-1])
		}
		d.Check(position == *h.dateSlot(dot.Counter))
	}
	d.Check(c.isValid())

	o.Ops = resize(o.Ops, d.readCount(minEventSize+len(OpID{}), maxOps))
	previous := c.latestWrite()
	for i := range o.Ops {
		previous = d.readEventBefore(previous)
		o.Ops[i] = Operation{Stamp: previous.stamp, Dot: previous.dot}
		copy(o.Ops[i].Op[:], d.Take(len(OpID{})))
	}
}

package history

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
)

// History is the sequence of a run's invocations and completions, in recording order.
type History []Op

// Check verifies that h is well formed. It returns an error for the first malformed operation, out-of-order index,
// completion without an invocation, invocation by a process that already has one in flight, or value that is written
// twice.
func (h History) Check() error {
	inFlight := make(map[int]*Op)
	values := make(map[string]int)
	for i := range h {
		o := &h[i]
		if err := o.Check(); err != nil {
			return err
		}
		if o.Index != i {
			return fmt.Errorf("operation %d is out of order: expected index %d", o.Index, i)
		}
		if o.F == Fault {
			continue
		}
		if err := trackInFlight(inFlight, o); err != nil {
			return err
		}
		if o.Writes() && o.Type == Invoke {
			if first, duplicate := values[o.Value]; duplicate {
				return fmt.Errorf("operation %d writes %q, which operation %d also wrote: values must be unique", i, o.Value, first)
			}
			values[o.Value] = i
		}
	}
	return nil
}

// trackInFlight adds an invocation to inFlight, which is keyed by process, or removes the invocation that o completes.
func trackInFlight(inFlight map[int]*Op, o *Op) error {
	invoked, busy := inFlight[o.Process]
	switch {
	case o.Type == Invoke && busy:
		return fmt.Errorf("operation %d: process %d still has operation %d in flight", o.Index, o.Process, invoked.Index)
	case o.Type == Invoke:
		inFlight[o.Process] = o
		return nil
	case !busy:
		return fmt.Errorf("operation %d: process %d has no operation in flight", o.Index, o.Process)
	case invoked.F != o.F || invoked.Key != o.Key || invoked.Bucket != o.Bucket || invoked.Value != o.Value:
		return fmt.Errorf("operation %d does not match its invocation, operation %d", o.Index, invoked.Index)
	}
	delete(inFlight, o.Process)
	return nil
}

// Pair is an invocation together with its completion.
type Pair struct {
	Invoke Op
	// End is the completion. If the operation never completed, End is a copy of Invoke with type Info.
	End Op
}

// Pairs matches each invocation with its completion and returns the pairs in invocation order. Nemesis operations are
// omitted.
func (h History) Pairs() []Pair {
	pairs := make([]Pair, 0, len(h)/2)
	inFlight := make(map[int]int)
	for i := range h {
		o := h[i]
		switch pairIndex, busy := inFlight[o.Process]; {
		case o.F == Fault:
		case o.Type == Invoke:
			end := o
			end.Type = Info
			inFlight[o.Process] = len(pairs)
			pairs = append(pairs, Pair{Invoke: o, End: end})
		case busy:
			pairs[pairIndex].End = o
			delete(inFlight, o.Process)
		}
	}
	return pairs
}

// Recorder collects the operations of concurrent clients into a history. The zero value is ready to use.
type Recorder struct {
	mu  sync.Mutex // guards ops
	ops History
}

// Add assigns the next index to o, appends it to the history and returns it.
func (r *Recorder) Add(o Op) Op {
	r.mu.Lock()
	defer r.mu.Unlock()
	o.Index = len(r.ops)
	r.ops = append(r.ops, o)
	return o
}

// History returns a copy of the operations recorded so far.
func (r *Recorder) History() History {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.ops)
}

// Forget discards the operations recorded so far. Soak tests call it because a history of several hours does not fit in
// memory.
func (r *Recorder) Forget() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.ops = nil
}

// maxLineBytes limits the size of one encoded operation. The longest lines are reads with many siblings, and a key has
// at most 100 siblings.
const maxLineBytes = 4 << 20

// Write encodes h as JSON Lines, one operation per line.
func Write(w io.Writer, h History) error {
	buffered := bufio.NewWriter(w)
	encoder := json.NewEncoder(buffered)
	encoder.SetEscapeHTML(false)
	for i := range h {
		if err := encoder.Encode(&h[i]); err != nil {
			return fmt.Errorf("write operation %d: %w", i, err)
		}
	}
	if err := buffered.Flush(); err != nil {
		return fmt.Errorf("write history: %w", err)
	}
	return nil
}

// Read decodes a history encoded by Write. It rejects unknown fields, lines that do not contain exactly one operation,
// and histories that fail Check. The error identifies the line or the operation.
func Read(r io.Reader) (History, error) {
	var h History
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLineBytes)
	for n := 1; lines.Scan(); n++ {
		o, err := decodeOp(lines.Bytes())
		if err != nil {
			return nil, fmt.Errorf("line %d: %w", n, err)
		}
		h = append(h, o)
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("read history: %w", err)
	}
	if err := h.Check(); err != nil {
		return nil, err
	}
	return h, nil
}

var errTrailingData = errors.New("more than one operation")

func decodeOp(line []byte) (Op, error) {
	var o Op
	decoder := json.NewDecoder(bytes.NewReader(line))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&o); err != nil {
		return Op{}, err
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return Op{}, errTrailingData
	}
	return o, nil
}

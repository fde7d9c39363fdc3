package inbound

import "slices"

// Header is the list of a request's header fields, whose names are in canonical form. A linear search beats a map,
// because a request has few fields, and most names differ in length. The zero value is empty.
type Header struct {
	fields []string // names at even indexes, each followed by its value
}

// NewHeader returns an empty header that stores its first fields in buffer, which needs two elements for each.
func NewHeader(buffer []string) Header { return Header{fields: buffer[:0]} }

// Add appends a field.
func (h *Header) Add(name, value string) { h.fields = append(h.fields, name, value) }

// Del removes all fields with this name, which invalidates earlier results of Values.
func (h *Header) Del(name string) {
	for i := len(h.fields) - 2; i >= 0; i -= 2 {
		if h.fields[i] == name {
			h.fields = slices.Delete(h.fields, i, i+2)
		}
	}
}

// Values returns the values of all fields with this name, or nil if there is none. The caller must not modify them.
func (h *Header) Values(name string) (values []string) {
	for i := 0; i < len(h.fields); i += 2 {
		switch {
		case h.fields[i] != name:
		case values == nil:
			values = h.fields[i+1 : i+2 : i+2] // the capacity makes append copy it
		default:
			values = append(values, h.fields[i+1])
		}
	}
	return values
}

// Get returns the first value of a field, or "" if there is none.
func (h *Header) Get(name string) string {
	if values := h.Values(name); values != nil {
		return values[0]
	}
	return ""
}

// All yields the name and value of each field. Fields with the same name come in the order in which they were sent.
func (h *Header) All(yield func(name, value string) bool) {
	for i := 0; i < len(h.fields); i += 2 {
		if !yield(h.fields[i], h.fields[i+1]) {
			return
		}
	}
}

package quick

import (
	"bytes"
	"net/http"
	"net/textproto"
	"slices"
	"strings"
)

// HeaderSetter is implemented by this package's http.ResponseWriter. Filling and walking an http.Header costs more than
// the rest of a small response, so handlers should prefer SetHeader where it is available.
type HeaderSetter interface {
	// SetHeader is like Header().Set for a name in canonical form that consists of letters, digits and hyphens.
	SetHeader(name, value string)
}

// responseHeader is a list of fields, until a handler uses it as a map. The zero value is empty.
type responseHeader struct {
	fields []headerField
	asMap  http.Header // its entries take precedence over fields
}

type headerField struct{ name, value string }

func (h *responseHeader) set(name, value string) {
	if len(h.asMap) > 0 {
		h.asMap[name] = []string{value}
		return
	}
	for i := range h.fields {
		if h.fields[i].name == name {
			h.fields[i].value = value
			return
		}
	}
	h.fields = append(h.fields, headerField{name, value})
}

// get returns the first value of a field, and whether the field is present.
func (h *responseHeader) get(name string) (value string, ok bool) {
	if values := h.asMap[name]; len(values) > 0 {
		return values[0], true
	}
	for i := range h.fields {
		if h.fields[i].name == name {
			return h.fields[i].value, true
		}
	}
	return "", false
}

func (h *responseHeader) has(name string) bool {
	_, ok := h.get(name)
	return ok
}

// toMap moves all fields into the map, and returns it.
func (h *responseHeader) toMap() http.Header {
	if h.asMap == nil {
		h.asMap = make(http.Header)
	}
	for _, f := range h.fields {
		if h.asMap[f.name] == nil {
			h.asMap[f.name] = []string{f.value}
		}
	}
	h.fields = h.fields[:0]
	return h.asMap
}

// appendTo appends the header lines, except those for which skip returns true. Like net/http, it sorts them, replaces
// line breaks in values and drops invalid names.
func (h *responseHeader) appendTo(dst []byte, skip func(name string) bool) []byte {
	if len(h.asMap) > 0 || slices.ContainsFunc(h.fields, func(f headerField) bool { return !isPrintable(f.value) }) {
		skipped := make(map[string]bool)
		for name := range h.toMap() {
			skipped[name] = skip(name)
		}
		out := bytes.NewBuffer(dst)
		_ = h.asMap.WriteSubset(out, skipped) // writing to a bytes.Buffer cannot fail
		return out.Bytes()
	}

	h.fields = slices.DeleteFunc(h.fields, func(f headerField) bool { return skip(f.name) })
	slices.SortFunc(h.fields, func(a, b headerField) int { return strings.Compare(a.name, b.name) })
	for _, f := range h.fields {
		dst = append(append(dst, f.name...), ": "...)
		dst = append(append(dst, textproto.TrimString(f.value)...), "\r\n"...)
	}
	return dst
}

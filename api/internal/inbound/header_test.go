package inbound

import (
	"slices"
	"testing"
)

// Collecting the values of a repeated field does not overwrite the fields between them, also beyond the first buffer.
func TestHeader_RepeatedField(t *testing.T) {
	h := NewHeader(make([]string, 4))
	h.Add("A", "1")
	h.Add("B", "")
	h.Add("A", "3")

	for range 2 {
		for name, want := range map[string][]string{"A": {"1", "3"}, "B": {""}, "1": nil} {
			if got := h.Values(name); !slices.Equal(got, want) {
				t.Errorf("Values(%q) = %q, want %q", name, got, want)
			}
		}
	}
	if got := h.Get("A"); got != "1" {
		t.Errorf("Get = %q, want the first value", got)
	}
}

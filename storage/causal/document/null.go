package document

import "fmt"

// Encoders write null for an empty list, map or pointer, so an update treats a null like an absent field. A write at or below
// it takes its place, and a removal leaves it. Whatever has lost a conflict against the null stays, except for registers,
// because the null's writer had not seen it.

// isNull reports whether a read shows null for n.
func (n *node) isNull() bool {
	if r := n.latestRegister(); r == nil || string(r.json) != "null" {
		return false
	}
	typ, _ := n.visibleType()
	return typ == typeScalar
}

// checkType returns ErrInvalid unless n is absent, null, or has the type that an edit needs.
func (n *node) checkType(edit stage, want valueType, description string) error {
	if typ, _ := n.visibleType(); typ != want && typ != typeNone && !n.isNull() {
		return fmt.Errorf("%w: %s %q: found %s, want %s", ErrInvalid, edit, n.path, n.describeValue(typ), description)
	}
	return nil
}

// dropNull removes a null at n, and the registers that have lost against it.
func (n *node) dropNull(w *Writer) {
	if n.isNull() {
		n.dropRegisters(w)
	}
}

func (n *node) dropRegisters(w *Writer) {
	n.dropEntries(func(e *entry) bool { return e.ContentType == kindRegister && w.mayReplace(e) })
}

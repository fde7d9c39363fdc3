package document

// Canonical returns bytes that are equal for two documents exactly if they are equal as JSON values, whatever their white
// space, the order of their fields, and the spelling of their strings and numbers. It returns the errors of Check.
func Canonical(value []byte) ([]byte, error) {
	if err := Check(value); err != nil {
		return nil, err
	}
	return new(canonicalEncoder).encode(compactJSON(value)), nil
}

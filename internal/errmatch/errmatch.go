// Package errmatch finds the first of many sentinels that an error matches.
package errmatch

// Sentinels is a list of comparable errors, in order of precedence.
type Sentinels []error

// FromTable returns the sentinel of each row.
func FromTable[Row any](rows []Row, sentinelOf func(Row) error) Sentinels {
	sentinels := make(Sentinels, len(rows))
	for i, row := range rows {
		sentinels[i] = sentinelOf(row)
	}
	return sentinels
}

// Index returns the lowest i for which errors.Is(err, s[i]) is true, and whether there is one. It unwraps err only
// once. Calling errors.Is for each sentinel took a tenth of the CPU time of an overloaded node, which classifies every
// request that it rejects.
func (s Sentinels) Index(err error) (int, bool) {
	i := len(s.beforeMatch(err))
	return i, i < len(s)
}

// beforeMatch returns the sentinels that precede the first one that err matches.
//
//nolint:errorlint // like errors.Is, it examines one error of the tree at a time
func (s Sentinels) beforeMatch(err error) Sentinels {
	matcher, hasIs := err.(interface{ Is(target error) bool })
	for i, sentinel := range s {
		if err == sentinel || hasIs && matcher.Is(sentinel) {
			s = s[:i]
			break
		}
	}

	// A wrapped error may match an earlier sentinel.
	switch wrapper := err.(type) {
	case interface{ Unwrap() error }:
		s = s.beforeMatch(wrapper.Unwrap())
	case interface{ Unwrap() []error }:
		for _, wrapped := range wrapper.Unwrap() {
			s = s.beforeMatch(wrapped)
		}
	}
	return s
}

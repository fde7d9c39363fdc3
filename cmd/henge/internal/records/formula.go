package records

import (
	"bytes"
	"regexp"
	"slices"
)

// Spreadsheets evaluate a cell that starts with certain characters as a formula (CSV injection). An export prevents that with
// a leading apostrophe, which import removes. Other programs enclose text in apostrophes, and import keeps those. An export
// therefore puts a backslash before a final apostrophe that would look like the second of such a pair:
//
//	value     cell       the cell is
//	=1+1      '=1+1      escaped
//	'=1+1     ''=1+1     escaped, because the value looks escaped
//	='A 1'    '='A 1'    escaped, because the last apostrophe closes another
//	@home'    '@home\'   escaped
//	'@home'   ''@home'   escaped, because it begins with more apostrophes than it ends with
//	'@home'   '@home'    enclosed, and not from an export
//
// Releases up to 0.14.0 wrote no backslash, so their cell for @home' cannot be told from an enclosed one.
var (
	formulaPattern        = regexp.MustCompile(`^'*[=+\-@\t\r]`)
	escapedFormulaPattern = regexp.MustCompile(`^'+[=+\-@\t\r]`)
	negativeNumberPattern = regexp.MustCompile(`^-(0|[1-9][0-9]*)(\.[0-9]+)?$`)
	finalQuotationPattern = regexp.MustCompile(`[\s=+\-&,:(\[]'[^']*'$`)
)

// escapeFormula escapes a cell that a spreadsheet would evaluate. Negative numbers are left unchanged.
func escapeFormula(cell string) string {
	if !formulaPattern.MatchString(cell) || negativeNumberPattern.MatchString(cell) {
		return cell
	}

	escaped := "'" + cell
	if isEnclosed(withoutFinalBackslashes([]byte(escaped))) {
		return escaped[:len(escaped)-1] + `\'`
	}
	return escaped
}

// unescapeFormula reverses escapeFormula, and returns other cells unchanged.
func unescapeFormula(cell []byte) []byte {
	if !escapedFormulaPattern.Match(cell) {
		return cell
	}

	switch bare := withoutFinalBackslashes(cell); {
	case !isEnclosed(bare):
		return cell[1:]
	case len(bare) < len(cell):
		return slices.Concat(cell[1:len(cell)-len(`\'`)], []byte("'"))
	}
	return cell
}

// isEnclosed reports whether the apostrophes at the start of a cell are closed at its end.
func isEnclosed(cell []byte) bool {
	leading := len(cell) - len(bytes.TrimLeft(cell, "'"))
	trailing := len(cell) - len(bytes.TrimRight(cell, "'"))
	return 0 < leading && leading <= trailing && !finalQuotationPattern.Match(cell)
}

// withoutFinalBackslashes removes the backslashes before a final apostrophe. An export adds one to any that a value has
// there, so they must not affect whether it does.
func withoutFinalBackslashes(cell []byte) []byte {
	body, found := bytes.CutSuffix(cell, []byte("'"))
	if !found {
		return cell
	}
	return slices.Concat(bytes.TrimRight(body, `\`), []byte("'"))
}

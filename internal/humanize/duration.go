package humanize

import (
	"fmt"
	"math"
	"strings"
	"time"
)

// longUnits are the units that time.ParseDuration lacks, in the order in which they must appear.
var longUnits = []struct {
	name  string
	hours int64
}{{"w", 7 * 24}, {"d", 24}}

// ParseDuration is like time.ParseDuration, but also accepts leading weeks and days, as in 30d or 1w2d12h. A day is 24
// hours.
func ParseDuration(text string) (time.Duration, error) {
	sum := time.Duration(0)
	rest := text
	for _, unit := range longUnits {
		number, after, found := strings.Cut(rest, unit.name)
		if !found || strings.Trim(number, "0123456789.") != "" {
			continue
		}
		part, err := time.ParseDuration(number + "h")
		if err != nil || part > (math.MaxInt64-sum)/time.Duration(unit.hours) {
			return 0, badDuration(text)
		}
		sum += time.Duration(unit.hours) * part
		rest = after
	}
	if rest == "" && text != "" {
		return sum, nil
	}

	// The rest has the standard units. After days or weeks it may neither be negative nor overflow the sum.
	part, err := time.ParseDuration(rest)
	isOutOfRange := sum > 0 && (part < 0 || part > math.MaxInt64-sum)
	if err != nil || isOutOfRange {
		return 0, badDuration(text)
	}
	return sum + part, nil
}

func badDuration(text string) error {
	return fmt.Errorf("%.40q is not a duration: write a number with its unit, such as 90s, 12h or 30d", text)
}

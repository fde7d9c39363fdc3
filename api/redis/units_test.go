package redis_test

import (
	"fmt"
	"strings"
	"testing"
)

// MSET and MGET keep the order of their arguments, although only some keys run in units.
func TestUnits_MixedKeys(t *testing.T) {
	n := openWithLongTimeout(t)
	c := n.login(n.root)
	c.expect("HSET hash field value", ":1")

	// The last of 1,100 pairs repeats the first key.
	var pairs, keys, values []string
	for i := range 1099 {
		pairs = append(pairs, fmt.Sprintf("k%d v%d", i, i))
		keys = append(keys, fmt.Sprintf("k%d", i))
		values = append(values, fmt.Sprintf("v%d", i))
	}
	values[0] = strings.Repeat("x", 5000)
	c.expect("MSET "+strings.Join(pairs, " ")+" k0 "+values[0], "+OK")
	c.expect("MGET "+strings.Join(keys, " "), "["+strings.Join(values, " ")+"]")

	c.expect("MSET k1 a k2 b k1 c", "+OK")
	c.expect("MGET k1 hash missing k2 k1", "[c nil nil b c]")
}

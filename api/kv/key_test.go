package kv_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hengedb/henge/api/kv"
)

// Keys are stored, so this encoding must never change.
func ExampleKeyString() {
	placed := time.Date(2026, 12, 20, 10, 30, 0, 0, time.FixedZone("CET", 3600))
	fmt.Println(kv.KeyString("alice") + kv.KeyTime(placed) + kv.KeyInt(17))
	fmt.Println(kv.KeyString("AC/DC Inc.") + kv.KeyInt(-1))
	// Output:
	// alice!/2026-12-20T09:30:00.000000000Z/00000000000000000017/
	// AC.~2DC%20Inc.!/-9223372036854775807/
}

// checkKeyOrder checks that the parts of ascending values ascend, and that each ends with its only slash. No part is then
// a prefix of another, so later parts cannot change the order.
func checkKeyOrder[T any](t *testing.T, encode func(T) string, ascending ...T) {
	t.Helper()
	var previous string
	for _, value := range ascending {
		part := encode(value)
		if part <= previous || strings.Index(part, "/") != len(part)-1 {
			t.Fatalf("%#v is encoded as %q, after %q", value, part, previous)
		}
		previous = part
	}
}

// The test has all short strings of the bytes that the encoding treats specially, and of their neighbors.
func TestKeyString_Order(t *testing.T) {
	all := []string{""}
	for i := 0; len(all[i]) < 4; i++ {
		for _, c := range []byte("\x00\n !%&-./012}~\xff") {
			all = append(all, all[i]+string([]byte{c}))
		}
	}
	slices.Sort(all)
	checkKeyOrder(t, kv.KeyString, all...)
}

func TestKeyInt_Order(t *testing.T) {
	checkKeyOrder(t, kv.KeyInt[int64], math.MinInt64, math.MinInt64+9, math.MinInt64+10, -10, -9, -1, 0, 9, 10, math.MaxInt64)
	checkKeyOrder(t, kv.KeyInt[uint64], 0, math.MaxInt64, math.MaxInt64+1, math.MaxUint64)
}

func TestKeyTime_Order(t *testing.T) {
	var times []time.Time
	for _, year := range []int{-100000, -10, -9, -1, 0, 1, 1969, 2026, 9999, 10000, 20000, 100000} {
		noon := time.Date(year, 6, 1, 12, 0, 0, 0, time.UTC)
		times = append(times, noon, noon.Add(1), noon.Add(time.Second/2).In(time.FixedZone("", -3600)), noon.Add(time.Second))
	}
	checkKeyOrder(t, kv.KeyTime, times...)
}

//go:build long

package kv

import "testing"

// Only white space and the order of members may differ in a value that an update treats as complete.
func TestHasSameTokens_Cases(t *testing.T) {
	const text = `{"a":[1,"x y"],"b":{"c":null,"d":true}}`
	for other, want := range map[string]bool{
		` { "b" : {"d":true, "c":null}, "a":[1 , "x y"] } `: true,

		`{"a":["x y",1],"b":{"c":null,"d":true}}`:        false,
		`{"a":[1,"xy"],"b":{"c":null,"d":true}}`:         false,
		`{"a":[1,"x y"],"b":{"c":true,"d":null}}`:        false,
		`{"a":[1,"x y"],"b":{"c":null},"d":true}`:        false,
		`{"a":[1,"x y"],"b":["c",null,"d",true]}`:        false,
		`{"a":[1,"x y"],"b":{"c":null,"d":true},"e":{}}`: false,
		`1`: false,
	} {
		if got := hasSameTokens([]byte(text), []byte(other)); got != want {
			t.Errorf("%s: got %v, want %v", other, got, want)
		}
	}
}

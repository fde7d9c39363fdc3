package document

import (
	"errors"
	"testing"
)

// A put compares numbers exactly, also where a float64 cannot distinguish them.
func TestReplace_NumbersBeyondFloatPrecision(t *testing.T) {
	for _, tc := range []struct{ read, put, want string }{
		{"9007199254740993", "9007199254740993.0", "0"},
		{"1000000000000000000", "1e18", "0"},
		{"9007199254740993", "9007199254740992.0", "9007199254740992.0"},
		{"5", "5.00000000000000000001", "5.00000000000000000001"},
	} {
		s := snapshot{actor: 1}.mustWrite(t, `{"inc":{"n":`+tc.read+`}}`)
		read := s.read()
		next, err := s.mustWrite(t, `{"set":{"n":0}}`).write(`put {"n":`+tc.put+`}`, read)
		if err != nil || next.text() != `{"n":`+tc.want+`}` {
			t.Errorf("after a read of %s and a reset, a put of %s gives %s, %v", tc.read, tc.put, next.text(), err)
		}
	}
}

func TestWhole_IsExact(t *testing.T) {
	for text, want := range map[string]int64{
		"30.0": 30, "3E+1": 30, "300e-1": 30, "-0.0": 0, "0e99999999999999999999": 0, "1e18": 1e18,
		"9007199254740993.0": 1<<53 + 1, "9.223372036854775807e18": 1<<63 - 1, "-9223372036854775808.0": -1 << 63,
	} {
		if got, err := Whole(text); got != want || err != nil {
			t.Errorf("Whole(%s) = %d, %v", text, got, err)
		}
	}

	for _, text := range []string{
		"1.5", "1.00000000000000000001", "1e-400", "1e19", "9223372036854775808.0", "1e99999999999999999999", "", "-", "1 ", "true", `"1"`, "[1]",
	} {
		if got, err := Whole(text); err == nil {
			t.Errorf("Whole(%s) = %d", text, got)
		}
	}
}

// A reset can leave any suffix of an actor's increments, whose sum would wrap around by 2^64 although no earlier total has.
func TestIncrement_RemainderOfResetOverflows(t *testing.T) {
	const highest = `{"inc":{"n":9223372036854775807}}`
	s := snapshot{actor: 1}.mustWrite(t, `{"inc":{"n":-9223372036854775807}}`)
	read := s.read()

	s, err := s.mustWrite(t, highest).write(highest, nil)
	if !errors.Is(err, ErrOverflow) {
		s, err = s.write(`{"drop":["n"]}`, read)
		t.Fatalf("the increment was accepted, and a reset leaves %s, %v", s.text(), err)
	}

	// The error names this way.
	if s = s.mustWrite(t, `{"set":{"n":0}}`, highest); s.text() != `{"n":9223372036854775807}` {
		t.Errorf("got %s", s.text())
	}
}

// An increment with an old context adds to a number that others have set since, however they have spelled it.
func TestIncrement_UnseenNumberWithFraction(t *testing.T) {
	s := snapshot{actor: 1}.mustWrite(t, `{"inc":{"n":60}}`)
	read := s.read()
	s = s.mustWrite(t, `{"set":{"n":5.0}}`)
	set := s.read()

	s, err := s.write(`{"inc":{"n":1}}`, read)
	if err != nil || s.text() != `{"n":6}` {
		t.Fatalf("the increment gives %s, %v", s.text(), err)
	}

	// It has not made the starting value its own.
	for want, read := range map[string]*heldRead{`{"n":6}`: read, `{"n":1}`: set} {
		if next, err := s.write(`{"drop":["n"]}`, read); err != nil || next.text() != want {
			t.Errorf("a removal gives %s, %v; want %s", next.text(), err, want)
		}
	}
}

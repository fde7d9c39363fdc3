package causal

import "testing"

// A late attempt is replaced by what followed its retry, even though the replicas have already merged the attempt and
// its record is now their newest.
func TestIsReplaced_LateAttemptIsNewestRecord(t *testing.T) {
	var empty *Object
	x := OpID{1}
	retried := empty.Put(Write{Dot: Dot{Actor: 1, Counter: 1}, Stamp: 1, Op: x, Policy: Siblings, Value: []byte("x")})
	overwritten := retried.Put(Write{Dot: Dot{Actor: 1, Counter: 2}, Stamp: 2, Op: OpID{2}, Policy: Siblings, Value: []byte("y")})
	late := empty.Put(Write{Dot: Dot{Actor: 2, Counter: 1}, Stamp: 3, Op: x, Policy: Siblings, Value: []byte("x")})

	if !late.IsReplaced(x, Join(overwritten, late)) {
		t.Error("the late attempt would be repeated over the write that replaced its retry")
	}
}

// A coordinator that has repeated a write still recognizes another coordinator's version of it.
func TestIsReplaced_OtherAttemptAfterRepeat(t *testing.T) {
	var empty *Object
	x, repeat := OpID{1, 1}, OpID{2, 1}
	first := empty.Put(Write{Dot: Dot{Actor: 1, Counter: 1}, Stamp: 1, Op: x, Policy: Siblings, Value: []byte("x")})
	repeated := first.Put(Write{Dot: Dot{Actor: 1, Counter: 2}, Stamp: 2, Op: repeat, Policy: Siblings, Value: []byte("x")})
	other := empty.Put(Write{Dot: Dot{Actor: 2, Counter: 1}, Stamp: 1, Op: x, Policy: Siblings, Value: []byte("x")})

	if !repeated.IsReplaced(repeat, Join(other, repeated)) {
		t.Error("the write would be repeated over the other coordinator's version")
	}
}

package loadgen

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func testChooser(choice Distribution, keys int) *keyChooser {
	return &keyChooser{choice: choice, keys: keys, zipf: newZipf(keys), allocator: newKeyAllocator(keys, 0)}
}

// keyFrequencies draws keys and returns the relative frequency of each.
func keyFrequencies(c *keyChooser, n, draws int) []float64 {
	rng := rand.New(rand.NewPCG(3, 4))
	count := make([]float64, n)
	for range draws {
		count[c.next(rng)] += 1 / float64(draws)
	}
	return count
}

func TestKeyChooser_Uniform(t *testing.T) {
	for key, share := range keyFrequencies(testChooser(Uniform, 100), 100, 1_000_000) {
		if math.Abs(share-0.01) > 0.001 {
			t.Errorf("key %d has frequency %.4f, want 0.01", key, share)
		}
	}
}

func TestKeyChooser_ZipfianIsScattered(t *testing.T) {
	const keys = 1000
	got := keyFrequencies(testChooser(Zipfian, keys), keys, 1_000_000)
	second := zipfStride % keys
	for key, want := range map[int]float64{0: 1 / harmonicSum(keys), second: math.Pow(2, -theta) / harmonicSum(keys)} {
		if math.Abs(got[key]-want) > 0.002 {
			t.Errorf("key %d has frequency %.4f, want %.4f", key, got[key], want)
		}
	}
	if second < 2 {
		t.Errorf("the two hottest keys are adjacent: 0 and %d", second)
	}
	seen := make(map[uint64]bool)
	for rank := range uint64(keys) {
		seen[rank*zipfStride%keys] = true
	}
	if len(seen) != keys {
		t.Errorf("%d ranks map to only %d keys", keys, len(seen))
	}
}

func TestKeyChooser_Latest(t *testing.T) {
	c := testChooser(Latest, 900)
	keyFrequencies(c, 900, 1000) // use the generator before the key space grows
	for range 100 {
		n, _ := c.allocator.allocate()
		c.allocator.complete(n, nil)
	}
	got := keyFrequencies(c, 1000, 1_000_000)
	for back, want := range map[int]float64{1: 1 / harmonicSum(1000), 2: math.Pow(2, -theta) / harmonicSum(1000)} {
		if share := got[1000-back]; math.Abs(share-want) > 0.002 {
			t.Errorf("key of recency rank %d has frequency %.4f, want %.4f", back, share, want)
		}
	}
	if slices.Max(got[:900]) > 0.01 {
		t.Errorf("an old key has frequency %.4f, want at most 0.01", slices.Max(got[:900]))
	}
}

func TestKeyAllocator_ContiguousPrefix(t *testing.T) {
	n := newKeyAllocator(10, 14)
	var taken []int
	for range 4 {
		i, ok := n.allocate()
		if !ok {
			t.Fatalf("allocator exhausted after %v", taken)
		}
		taken = append(taken, i)
	}
	if _, ok := n.allocate(); ok || !slices.Equal(taken, []int{10, 11, 12, 13}) {
		t.Errorf("allocated %v, more available: %v; want exactly 10 to 13", taken, ok)
	}
	n.complete(10, nil)
	n.complete(12, nil)
	n.complete(11, errors.New("full"))
	if n.storedCount() != 11 {
		t.Errorf("%d keys stored, want 11 because the next insert failed", n.storedCount())
	}
	again, ok := n.allocate()
	n.complete(again, nil)
	if !ok || again != 11 || n.storedCount() != 13 {
		t.Errorf("reallocated index %d, then %d keys stored; want 11 and 13", again, n.storedCount())
	}
}

func TestKey_Format(t *testing.T) {
	for i, want := range map[int]string{
		0: "bench-00000000", 7: "bench-00000007", 1234567: "bench-01234567", 10_000_000: "bench-10000000", 123456789: "bench-123456789",
	} {
		if got := Key(i); got != want {
			t.Errorf("key %d is %s, want %s", i, got, want)
		}
	}
}

func BenchmarkKey(b *testing.B) {
	b.ReportAllocs()
	for b.Loop() {
		Key(123456)
	}
}

package loadgen

import (
	"math"
	"math/rand/v2"
	"testing"
)

// harmonicSum returns the sum of 1/k^theta for k from 1 to n.
func harmonicSum(n int) (sum float64) {
	for k := 1; k <= n; k++ {
		sum += math.Pow(float64(k), -theta)
	}
	return sum
}

func TestZipf_Distribution(t *testing.T) {
	const draws = 1_000_000
	for _, n := range []int{1, 2, 3, 10, 1000, 100_000} {
		rng := rand.New(rand.NewPCG(1, 2))
		z := newZipf(n)
		count := make([]int, n)
		for range draws {
			count[z.nextRank(rng)]++
		}
		below := 0
		for at, rank := 0, 0; rank < n; rank++ {
			if below += count[rank]; rank != at {
				continue
			}
			// The algorithm is exact for the first two ranks and approximate for the rest.
			want, got := harmonicSum(rank+1)/z.zetan, float64(below)/draws
			bound := 0.02
			if rank < 2 {
				bound = 0.003
			}
			if math.Abs(got-want) > bound {
				t.Errorf("n=%d: the first %d ranks have frequency %.4f, want %.4f", n, rank+1, got, want)
			}
			at = max(at+1, at*3)
		}
	}
}

func TestZipf_GrowMatchesNew(t *testing.T) {
	grown, whole := newZipf(10), newZipf(5000)
	for n := 11; n <= 5000; n++ {
		grown.grow(n)
	}
	if math.Abs(grown.zetan-whole.zetan) > 1e-9 || math.Abs(grown.eta-whole.eta) > 1e-9 {
		t.Errorf("grown generator %+v differs from new one %+v", grown, whole)
	}
}

func BenchmarkZipf(b *testing.B) {
	rng := rand.New(rand.NewPCG(1, 2))
	z := newZipf(100_000)
	b.ReportAllocs()
	for b.Loop() {
		z.nextRank(rng)
	}
}

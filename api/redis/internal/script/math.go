package script

import (
	"math"
	"math/rand/v2"
)

func mathLibrary() *table {
	const radiansPerDegree = math.Pi / 180
	functions := map[string]builtin{
		"max":    extremum(func(a, b float64) bool { return a > b }),
		"min":    extremum(func(a, b float64) bool { return a < b }),
		"ldexp":  func(c call) []value { return list(math.Ldexp(c.numberArg(1), c.intArg(2))) },
		"random": mathRandom,
		"randomseed": func(c call) []value {
			c.random = rand.New(rand.NewPCG(math.Float64bits(c.numberArg(1)), 0))
			return nil
		},
		"frexp": func(c call) []value {
			fraction, exponent := math.Frexp(c.numberArg(1))
			return list(fraction, float64(exponent))
		},
		"modf": func(c call) []value {
			whole, fraction := math.Modf(c.numberArg(1))
			if math.IsInf(whole, 0) {
				fraction = math.Copysign(0, whole)
			}
			return list(whole, fraction)
		},
	}

	for name, f := range map[string]func(float64) float64{
		"abs": math.Abs, "ceil": math.Ceil, "floor": math.Floor, "sqrt": math.Sqrt, "exp": exp,
		"sin": math.Sin, "cos": math.Cos, "tan": math.Tan, "asin": math.Asin, "acos": math.Acos, "atan": math.Atan,
		"sinh": math.Sinh, "cosh": math.Cosh, "tanh": math.Tanh,
		"log": logarithm(extended{1, 0}), "log10": logarithm(extended{log10EHigh, math.Log10E - log10EHigh}),
		"deg": func(x float64) float64 { return x / radiansPerDegree },
		"rad": func(x float64) float64 { return x * radiansPerDegree },
	} {
		functions[name] = func(c call) []value { return list(f(c.numberArg(1))) }
	}
	for name, f := range map[string]func(x, y float64) float64{"atan2": math.Atan2, "fmod": math.Mod, "mod": math.Mod, "pow": pow} {
		functions[name] = func(c call) []value { return list(f(c.numberArg(1), c.numberArg(2))) }
	}
	return newLibrary(functions, entry{"pi", math.Pi}, entry{"huge", math.Inf(1)})
}

func extremum(isBetter func(a, b float64) bool) builtin {
	return func(c call) []value {
		best := c.numberArg(1)
		for i := range c.args {
			if n := c.numberArg(i + 1); isBetter(n, best) {
				best = n
			}
		}
		return list(best)
	}
}

func mathRandom(c call) []value {
	if c.random == nil {
		c.random = rand.New(rand.NewPCG(rand.Uint64(), 0))
	}
	if len(c.args) == 0 {
		return list(c.random.Float64())
	}

	low, high := 1, c.intArg(1)
	if len(c.args) > 1 {
		low, high = high, c.intArg(2)
	}
	if low > high {
		c.argError(len(c.args), "interval is empty")
	}
	return list(float64(low + c.random.IntN(high-low+1)))
}

// Package math can be wrong in the last bits where the C library is exact, so that math.floor would turn 8^(1/3) into 1.
// Powers and logarithms are therefore computed in double-double arithmetic, and rounded once.

// extended is the number high + low, where high is the nearest float64.
type extended struct{ high, low float64 }

// The float64 values nearest to math.Ln2 and math.Log10E.
const ln2High, log10EHigh = 0x1.62e42fefa39efp-1, 0x1.bcb7b1526e50ep-2

// exactSum is Knuth's TwoSum.
func exactSum(a, b float64) extended {
	sum := a + b
	partOfB := sum - a
	return extended{sum, (a - (sum - partOfB)) + (b - partOfB)}
}

func (x extended) plus(y extended) extended {
	sum := exactSum(x.high, y.high)
	return exactSum(sum.high, sum.low+x.low+y.low)
}

func (x extended) times(y extended) extended {
	product := float64(x.high * y.high) // the conversion prevents FMA
	return exactSum(product, math.FMA(x.high, y.high, -product)+x.high*y.low+x.low*y.high)
}

// scaledExp returns factor * e^x, from the Taylor series of what remains of x after a multiple of ln 2.
func scaledExp(factor float64, x extended) extended {
	const terms = 18 // for an error below 2^-85
	exponent := math.Round(x.high / math.Ln2)
	x = x.plus(extended{ln2High, math.Ln2 - ln2High}.times(extended{-exponent, 0}))

	sum := extended{1, 0}
	for n := float64(terms); n > 0; n-- {
		reciprocal := extended{1 / n, math.FMA(-1/n, n, 1) / n}
		sum = sum.times(x.times(reciprocal)).plus(extended{1, 0})
	}
	return sum.times(extended{math.Ldexp(factor, int(exponent)), 0})
}

// extendedLog refines math.Log with one step of Newton's method.
func extendedLog(x float64) extended {
	estimate := math.Log(x)
	return scaledExp(x, extended{-estimate, 0}).plus(extended{-1, 0}).plus(extended{estimate, 0})
}

// canRefine reports whether x is positive, and far enough from overflow and underflow for extended arithmetic.
func canRefine(x float64) bool { return x > 0x1p-1000 && x < 0x1.6p1023 }

func exp(x float64) float64 {
	if estimate := math.Exp(x); !canRefine(estimate) {
		return estimate
	}
	return scaledExp(1, extended{x, 0}).high
}

// logarithm returns the function that multiplies the natural logarithm by factor.
func logarithm(factor extended) func(float64) float64 {
	return func(x float64) float64 {
		if !canRefine(x) {
			return math.Log(x) * factor.high
		}
		return extendedLog(x).times(factor).high
	}
}

func pow(x, y float64) float64 {
	estimate := math.Pow(x, y)
	base, size := math.Abs(x), math.Abs(estimate)
	isSmallInteger := x == math.Trunc(x) && y == math.Trunc(y) && y >= 0 && size <= 1<<53
	isRounded := isSmallInteger || base == 1 || y == 2
	if isRounded || !canRefine(base) || !canRefine(size) {
		return estimate
	}
	return math.Copysign(scaledExp(1, extendedLog(base).times(extended{y, 0})).high, estimate)
}

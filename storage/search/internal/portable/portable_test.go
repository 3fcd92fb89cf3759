package portable

import (
	"math"
	"math/rand/v2"
	"runtime"
	"testing"
)

// On amd64 the results have the bits of package math, which released nodes use. Elsewhere they differ by rounding.
func TestResultsEqualThoseOfPackageMath(t *testing.T) {
	check := func(name string, x, got, want float64) {
		near := runtime.GOARCH != "amd64" && math.Abs(got-want) <= 1e-15*math.Abs(want)+math.SmallestNonzeroFloat64
		if got != want && !near && !(math.IsNaN(got) && math.IsNaN(want)) {
			t.Fatalf("%s(%v) = %v, want %v", name, x, got, want)
		}
	}
	inputs := []float64{0, 0.5, 1, 2, 8, 512, 1023.9, 1024, 1074, 1075, math.Sqrt2, 1e300, math.Inf(1), math.NaN()}
	r := rand.New(rand.NewPCG(1, 1))
	for i := range 50_000 {
		inputs = append(inputs, float64(i), 1+r.Float64(), math.Ldexp(r.Float64(), r.IntN(80)-40))
	}
	for _, size := range inputs {
		for _, x := range []float64{size, -size} {
			check("Log", x, Log(x), math.Log(x))
			if runtime.GOARCH == "amd64" || math.Abs(x) < 1000 { // near the limits, package math differs by architecture
				check("Exp2", x, Exp2(x), math.Exp2(x))
			}
		}
	}
}

// Package portable has a logarithm and a power function whose results have the same bits on every CPU architecture.
// Those of package math don't: they are assembly on some architectures, and use fused multiply-add on others.
//
// The methods and coefficients are those of Sun's fdlibm (e_log.c and e_exp.c), so the results equal those of package
// math on amd64. The conversions to float64 keep the compiler from fusing a multiplication with an addition.
package portable

import "math"

// ln 2 in two parts. The first has so few bits that its product with an exponent is exact.
const ln2High, ln2Low = 0x1.62e42feep-1, 0x1.a39ef35793c76p-33

// The coefficients of the minimax polynomials, from the highest degree down.
var (
	logOdd  = []float64{0x1.2f112df3e5244p-3, 0x1.7466496cb03dep-3, 0x1.2492494229359p-2, 0x1.5555555555593p-1}
	logEven = []float64{0x1.39a09d078c69fp-3, 0x1.c71c51d8e78afp-3, 0x1.999999997fa04p-2}
	expAll  = []float64{
		0x1.6376972bea4d0p-25, -0x1.bbd41c5d26bf1p-20, 0x1.1566aaf25de2cp-14, -0x1.6c16c16bebd93p-9, 0x1.5555555555555p-3,
	}
)

// horner evaluates a polynomial at x.
func horner(coefficients []float64, x float64) (y float64) {
	for _, c := range coefficients {
		y = float64(y*x) + c
	}
	return y
}

// Log returns the natural logarithm of x.
func Log(x float64) float64 {
	if !(x > 0 && x <= math.MaxFloat64) {
		return math.Log(x) // infinite or NaN
	}
	// x = 2^k · (1+f), with 1+f between √½ and √2. Then log(1+f) = 2·atanh(s), which is a series in s².
	mantissa, exponent := math.Frexp(x)
	if mantissa <= math.Sqrt2/2 {
		mantissa = float64(2 * mantissa)
		exponent--
	}
	k := float64(exponent)
	f := mantissa - 1
	s := f / (2 + f)
	square := s * s
	fourth := square * square
	series := float64(square*horner(logOdd, fourth)) + float64(fourth*horner(logEven, fourth))
	half := float64(0.5 * f * f)
	small := float64(s*(half+series)) + float64(k*ln2Low)
	return float64(k*ln2High) - (half - small - f)
}

// Exp2 returns 2 to the power of x.
func Exp2(x float64) float64 {
	switch {
	case x < -1074:
		return 0
	case !(x < 1024):
		return x * math.Inf(1) // NaN stays NaN
	}
	// 2^x = 2^k · e^r, with r = high − low of at most ln(2)/2. e^r is a rational function of r.
	k := math.Trunc(x + math.Copysign(0.5, x))
	high := float64((x - k) * ln2High)
	low := float64((k - x) * ln2Low)
	r := high - low
	square := r * r
	c := r - float64(square*horner(expAll, square))
	return math.Ldexp(1-(low-r*c/(2-c)-high), int(k))
}

package parquet

import "testing"

// A synchronised table is hashed as JSON, so another spelling of a number would count as a change of its row.
func TestFloatsAreWrittenAsInJavaScript(t *testing.T) {
	for _, row := range []struct {
		value float64
		bits  int
		want  string
	}{
		{0, 64, "0"},
		{-0.1, 64, "-0.1"},
		{1e-6, 64, "0.000001"},
		{1e-7, 64, "1e-7"},
		{1e20, 64, "100000000000000000000"},
		{1e21, 64, "1e+21"},
		{float64(float32(0.1)), 32, "0.1"},
		{float64(float32(1e-6)), 32, "0.000001"},
		{float64(float32(-1.1e-7)), 32, "-1.1e-7"},
		{float64(float32(1e21)), 32, "1e+21"},
	} {
		var w rowWriter
		w.float(row.value, row.bits)
		if string(w.out) != row.want {
			t.Errorf("%g with %d bits is written as %s, want %s", row.value, row.bits, w.out, row.want)
		}
	}
}

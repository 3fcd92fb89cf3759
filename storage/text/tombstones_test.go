package text

import "testing"

func TestTombstonesAreCountedInAnyRange(t *testing.T) {
	set := NewTombstones()
	for number := uint64(0); number < 3*tombstonePageLen; number += 3 {
		set.Mark(number, 1)
	}
	ends := []uint64{0, 1, 63, 64, 65, 1023, 1024, 1025, 2100, 5000}
	for _, from := range ends {
		for _, to := range ends {
			var want uint64
			for number := from; number < to; number++ {
				if set.Has(number, 1) {
					want++
				}
			}
			if got := set.Count(from, to); got != want {
				t.Errorf("[%d, %d) has %d tombstones, want %d", from, to, got, want)
			}
		}
	}
}

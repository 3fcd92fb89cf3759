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

// A running search keeps using the old set of tombstones after a merge has installed a copy. Later deletions are marked
// in the copy, and must not change what the search counts.
func TestLaterDeletionsDontChangeADocumentFrequency(t *testing.T) {
	for name, step := range map[string]uint64{"dense": 2, "sparse": 100} {
		var postings []Posting
		for number := uint64(0); number < 2*blockSize; number += step {
			postings = append(postings, Posting{Number: number, Count: 1, Length: 1})
		}
		list := new(Arena).List(postings)
		set := NewTombstones()
		for _, number := range []uint64{100, 101, 20_000} { // the list doesn't have 101
			set.Mark(number, 5)
		}
		s := search{Index: &Index{Tombstones: set, Position: 5}, hasTombstones: []bool{true}}
		want := len(postings) - 2
		if got := s.countLive(0, &list); got != want {
			t.Errorf("%s: %d snippets, want %d", name, got, want)
		}
		set.Without(5000, 6000, 5).Mark(200, 6)
		if got := s.countLive(0, &list); got != want {
			t.Errorf("%s: %d snippets after a later deletion, want %d", name, got, want)
		}
	}
}

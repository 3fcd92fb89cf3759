package text

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestAMergedListEqualsOneOfAllPostings(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for round := range 30 {
		var all []Posting
		var parts [2][]Posting
		for block := range uint64(4) {
			// Each list's block is empty, sparse, nearly dense or dense.
			shares := []int{0, 1, 25, 400}
			first, second := shares[r.IntN(len(shares))], shares[r.IntN(len(shares))]
			for number := block * blockSize; number < (block+1)*blockSize; number++ {
				if n := r.IntN(1000); n < first+second {
					part := min(n/max(first, 1), 1)
					p := Posting{
						Number: number, Count: 1 + r.Uint32N(3+4*uint32(part)),
						Length: 9 - uint32(part) + r.Uint32N(50),
					}
					all = append(all, p)
					parts[part] = append(parts[part], p)
				}
			}
		}
		var arena Arena
		got := arena.Merge(arena.List(parts[0]), arena.List(parts[1]))
		want := arena.List(all)
		if !slices.Equal(got.appendTo(nil), all) {
			t.Fatalf("round %d: the postings differ", round)
		}
		sameDense := func(a, b block) bool {
			return a.dense == b.dense || a.dense != nil && b.dense != nil && *a.dense == *b.dense
		}
		if !slices.EqualFunc(got.blocks, want.blocks, sameDense) {
			t.Fatalf("round %d: the dense blocks differ", round)
		}
	}
}

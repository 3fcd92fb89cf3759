package bitset

import (
	"math"
	"math/rand/v2"
	"slices"
	"testing"
)

func TestSetEqualsASortedList(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for range 500 {
		lo := r.Uint64N(400)
		hi := lo + r.Uint64N(300)
		s := New(lo, hi)
		var want []uint64
		for number := lo; number < hi; number++ {
			if number == lo || number == hi-1 || r.IntN(3) == 0 {
				s.Add(number)
				s.Add(number)
				want = append(want, number)
			}
		}
		if got := slices.Collect(s.All()); !slices.Equal(got, want) || s.Len() != len(want) {
			t.Fatalf("[%d, %d): Len is %d and All yields %v, want %v", lo, hi, s.Len(), got, want)
		}
		from, words := 64*r.Uint64N(14), slices.Repeat([]uint64{math.MaxUint64}, r.IntN(8))
		s.CopyWords(words, from)
		for number := range uint64(1500) {
			member := slices.Contains(want, number)
			if s.Has(number) != member {
				t.Fatalf("[%d, %d): Has(%d) is %t", lo, hi, number, !member)
			}
			if i := (number - from) / 64; i < uint64(len(words)) && (words[i]>>(number%64)&1 == 1) != member {
				t.Fatalf("[%d, %d): CopyWords from %d has the wrong bit for %d", lo, hi, from, number)
			}
		}
	}
}

func TestAllStopsEarly(t *testing.T) {
	s := New(0, 200)
	s.Add(70)
	s.Add(150)
	for number := range s.All() {
		if number != 70 {
			t.Errorf("the first member is %d, want 70", number)
		}
		break
	}
}

func TestFreedWordsAreClearedAndHandedOutOnce(t *testing.T) {
	for n := range 50 {
		s := FromWords(0, slices.Repeat([]uint64{math.MaxUint64}, 20))
		s.Free()
		s.Free()
		first := NewWords(n)
		for i := range first {
			if first[i] != 0 {
				t.Fatalf("word %d of %d is %x", i, n, first[i])
			}
			first[i] = 1
		}
		if second := NewWords(n); len(first) != n || slices.Contains(second, 1) || slices.Contains(first, 0) {
			t.Fatalf("%d words, twice: %v and %v", n, first, second)
		}
	}
}

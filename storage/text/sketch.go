package text

import (
	"bytes"
	"slices"
)

// Sketch has a byte for each plain word of texts with successive numbers, in their order. It says of nearly all texts
// without a phrase that they don't have it, so they needn't be read.
type Sketch struct {
	// First is the number of the first text.
	First uint64
	words []byte
	ends  []uint32 // of each text, in words
}

// Add adds a text. The numbers must ascend.
func (s *Sketch) Add(number uint64, words Words) {
	s.skipTo(number)
	for b := words.b; len(b) > padding; {
		word, plain, rest := cutWord(b)
		if b = rest; plain {
			s.words = append(s.words, sketched(word))
		}
	}
	s.skipTo(number + 1)
}

// skipTo ends the texts before a number. Some of these numbers may have none.
func (s *Sketch) skipTo(number uint64) {
	for s.End() < number {
		s.ends = append(s.ends, uint32(len(s.words)))
	}
}

// With returns a copy that goes on with the texts of another sketch, up to a number. The other one must have them all.
func (s *Sketch) With(other *Sketch, end uint64) *Sketch {
	first, last := s.End()-other.First, end-other.First
	from := other.begin(first)
	joined := &Sketch{
		First: s.First,
		words: slices.Concat(s.words, other.words[from:other.begin(last)]),
		ends:  slices.Concat(s.ends, other.ends[first:last]),
	}
	for i := len(s.ends); i < len(joined.ends); i++ {
		joined.ends[i] += uint32(len(s.words)) - from
	}
	return joined
}

// Trim frees unused capacity.
func (s *Sketch) Trim() { s.words, s.ends = slices.Clone(s.words), slices.Clone(s.ends) }

// Bytes returns the memory of the sketch.
func (s *Sketch) Bytes() int { return len(s.words) + 4*len(s.ends) }

// End returns the number behind the last text.
func (s *Sketch) End() uint64 { return s.First + uint64(len(s.ends)) }

// Has reports whether a number is among those of the sketch.
func (s *Sketch) Has(number uint64) bool { return number >= s.First && number < s.End() }

// begin returns where a text begins in words, by its place in ends.
func (s *Sketch) begin(at uint64) uint32 {
	if at == 0 {
		return 0
	}
	return s.ends[at-1]
}

// lacks reports whether a text is there and doesn't have a phrase.
func (s *Sketch) lacks(number uint64, phrase []byte) bool {
	if !s.Has(number) {
		return false
	}
	words := s.words[s.begin(number-s.First):s.ends[number-s.First]]
	return len(words) > 0 && !bytes.Contains(words, phrase)
}

func sketched[T string | []byte](word T) byte {
	h := uint32(0)
	for i := range len(word) {
		h = (h ^ uint32(word[i])) * 16777619 // FNV-1a
	}
	return byte(h >> 24)
}

func sketchedPhrase(words []string) []byte {
	var phrase []byte
	for _, word := range words {
		phrase = append(phrase, sketched(word))
	}
	return phrase
}

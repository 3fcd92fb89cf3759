package text

import (
	"bytes"
	"slices"
)

// Sketch has a byte for each plain word of texts with successive numbers, in their order. It says of nearly all texts
// without a phrase that they don't have it, so they needn't be read.
type PhraseSignatures struct {
	// First is the number of the first text.
	First  uint64
	hashes []byte
	ends   []uint32 // of each text, in words
}

// Add adds a text. The numbers must ascend.
func (s *PhraseSignatures) Add(number uint64, words Tokens) {
	s.skipTo(number)
	for b := words.b; len(b) > padding; {
		word, plain, rest := cutToken(b)
		if b = rest; plain {
			s.hashes = append(s.hashes, termHash(word))
		}
	}
	s.skipTo(number + 1)
}

// skipTo ends the texts before a number. Some of these numbers may have none.
func (s *PhraseSignatures) skipTo(number uint64) {
	for s.End() < number {
		s.ends = append(s.ends, uint32(len(s.hashes)))
	}
}

// With returns a copy that goes on with the texts of another sketch, up to a number. The other one must have them all.
func (s *PhraseSignatures) Extend(other *PhraseSignatures, end uint64) *PhraseSignatures {
	first, last := s.End()-other.First, end-other.First
	from := other.begin(first)
	joined := &PhraseSignatures{
		First:  s.First,
		hashes: slices.Concat(s.hashes, other.hashes[from:other.begin(last)]),
		ends:   slices.Concat(s.ends, other.ends[first:last]),
	}
	for i := len(s.ends); i < len(joined.ends); i++ {
		joined.ends[i] += uint32(len(s.hashes)) - from
	}
	return joined
}

// Trim frees unused capacity.
func (s *PhraseSignatures) Trim() { s.hashes, s.ends = slices.Clone(s.hashes), slices.Clone(s.ends) }

// Bytes returns the memory of the sketch.
func (s *PhraseSignatures) Bytes() int { return len(s.hashes) + 4*len(s.ends) }

// End returns the number behind the last text.
func (s *PhraseSignatures) End() uint64 { return s.First + uint64(len(s.ends)) }

// Has reports whether a number is among those of the sketch.
func (s *PhraseSignatures) Has(number uint64) bool { return number >= s.First && number < s.End() }

// begin returns where a text begins in words, by its place in ends.
func (s *PhraseSignatures) begin(at uint64) uint32 {
	if at == 0 {
		return 0
	}
	return s.ends[at-1]
}

// lacks reports whether a text is there and doesn't have a phrase.
func (s *PhraseSignatures) lacks(number uint64, phrase []byte) bool {
	if !s.Has(number) {
		return false
	}
	words := s.hashes[s.begin(number-s.First):s.ends[number-s.First]]
	return len(words) > 0 && !bytes.Contains(words, phrase)
}

func termHash[T string | []byte](word T) byte {
	h := uint32(0)
	for i := range len(word) {
		h = (h ^ uint32(word[i])) * 16777619 // FNV-1a
	}
	return byte(h >> 24)
}

func phraseSignature(words []string) []byte {
	var phrase []byte
	for _, word := range words {
		phrase = append(phrase, termHash(word))
	}
	return phrase
}

package text

import (
	"bytes"
	"slices"
)

// PhraseSignatures holds the phrase signatures of texts with consecutive numbers. The signature of a text is a one-byte
// hash of each of its plain tokens, in order. A text can contain a phrase only if its signature contains the signature
// of the phrase, so nearly all texts without the phrase are ruled out without being read.
type PhraseSignatures struct {
	// First is the number of the first text.
	First  uint64
	hashes []byte
	ends   []uint32 // the end of each signature in hashes
}

// Add adds the signature of a text. The numbers must ascend.
func (s *PhraseSignatures) Add(number uint64, tokens Tokens) {
	s.skipTo(number)
	for b := tokens.b; len(b) > padding; {
		term, plain, rest := cutToken(b)
		b = rest
		if plain {
			s.hashes = append(s.hashes, termHash(term))
		}
	}
	s.skipTo(number + 1)
}

// skipTo closes the signatures of all texts before a number. Numbers without a text get an empty signature.
func (s *PhraseSignatures) skipTo(number uint64) {
	for s.End() < number {
		s.ends = append(s.ends, uint32(len(s.hashes)))
	}
}

// Extend returns a copy of s that continues with the signatures of other for the numbers [s.End(), end). other must
// cover all of these numbers.
func (s *PhraseSignatures) Extend(other *PhraseSignatures, end uint64) *PhraseSignatures {
	// The new signatures are other.ends[first:last].
	first := s.End() - other.First
	last := end - other.First
	from := other.begin(first)
	joined := &PhraseSignatures{
		First:  s.First,
		hashes: slices.Concat(s.hashes, other.hashes[from:other.begin(last)]),
		ends:   slices.Concat(s.ends, other.ends[first:last]),
	}
	// The copied ends are still offsets in other.hashes.
	for i := len(s.ends); i < len(joined.ends); i++ {
		joined.ends[i] += uint32(len(s.hashes)) - from
	}
	return joined
}

// Trim frees unused capacity.
func (s *PhraseSignatures) Trim() {
	s.hashes = slices.Clone(s.hashes)
	s.ends = slices.Clone(s.ends)
}

// Bytes returns the memory that the signatures take.
func (s *PhraseSignatures) Bytes() int { return len(s.hashes) + 4*len(s.ends) }

// End returns the number after that of the last text.
func (s *PhraseSignatures) End() uint64 { return s.First + uint64(len(s.ends)) }

// Has reports whether a number is in the range that s covers.
func (s *PhraseSignatures) Has(number uint64) bool { return number >= s.First && number < s.End() }

// Length returns the number of Plain tokens in the snippet with the given number, or 0 if s doesn't have that snippet.
func (s *PhraseSignatures) Length(number uint64) int {
	if !s.Has(number) {
		return 0
	}
	return int(s.ends[number-s.First] - s.begin(number-s.First))
}

// begin returns the offset in hashes of a signature, given its index in ends.
func (s *PhraseSignatures) begin(at uint64) uint32 {
	if at == 0 {
		return 0
	}
	return s.ends[at-1]
}

// lacks reports whether a text certainly doesn't contain the phrase with the given signature. It is false if the text's
// signature is unknown.
func (s *PhraseSignatures) lacks(number uint64, phrase []byte) bool {
	if !s.Has(number) {
		return false
	}
	signature := s.hashes[s.begin(number-s.First):s.ends[number-s.First]]
	return len(signature) > 0 && !bytes.Contains(signature, phrase)
}

func termHash[T string | []byte](term T) byte {
	h := uint32(0)
	for i := range len(term) {
		h = (h ^ uint32(term[i])) * 16777619 // FNV-1a
	}
	return byte(h >> 24)
}

func phraseSignature(terms []string) []byte {
	var phrase []byte
	for _, term := range terms {
		phrase = append(phrase, termHash(term))
	}
	return phrase
}

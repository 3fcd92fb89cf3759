package store

import (
	"context"
	"hash/crc32"
	"slices"
	"strings"
	"unicode"
)

// shingles is a sorted set of the hashes of a text's words, and of its pairs of adjacent words. The hash of a pair is
// odd. Case and punctuation don't count.
type shingles []uint32

func shinglesOf(texts []string) shingles {
	set := shingles{}
	var previous uint32
	for word := range wordsOf(texts) {
		for _, token := range tokensOf(word) {
			hash := crc32.ChecksumIEEE([]byte(token))
			set = append(set, hash&^1)
			if previous != 0 {
				set = append(set, crc32.Update(previous, crc32.IEEETable, []byte(" "+token))|1)
			}
			previous = hash
		}
	}
	slices.Sort(set)
	return slices.Clone(slices.Compact(set))
}

// tokensOf splits a word at its punctuation, and after each letter of a script that has no spaces.
func tokensOf(word string) []string {
	var spaced strings.Builder
	for _, r := range strings.ToLower(word) {
		spaced.WriteRune(r)
		if unicode.In(r, unicode.Han, unicode.Hiragana, unicode.Katakana, unicode.Thai) {
			spaced.WriteByte(' ')
		}
	}
	isSeparator := func(r rune) bool { return !unicode.In(r, unicode.L, unicode.N, unicode.M) }
	return strings.FieldsFunc(spaced.String(), isSeparator)
}

func (s shingles) has(hash uint32) bool {
	_, found := slices.BinarySearch(s, hash)
	return found
}

// shared counts the shingles that two sets have in common.
func (s shingles) shared(other shingles) (n int) {
	if len(other) < len(s) {
		return other.shared(s)
	}
	for _, hash := range s {
		if other.has(hash) {
			n++
		}
	}
	return n
}

// similarity is the Dice coefficient.
func (s shingles) similarity(other shingles) float64 {
	if len(s)+len(other) == 0 {
		return 1
	}
	return 2 * float64(s.shared(other)) / float64(len(s)+len(other))
}

// isWithin reports whether another text has all words of this one.
func (s shingles) isWithin(other shingles) bool {
	return !slices.ContainsFunc(s, func(hash uint32) bool { return hash&1 == 0 && !other.has(hash) })
}

func (s shingles) without(other shingles) shingles {
	if len(other) == 0 {
		return s
	}
	return slices.DeleteFunc(slices.Clone(s), other.has)
}

// boilerplateOf returns the shingles that at least half of some documents have, and at least two. They come from the
// names of columns or from a template, and don't show that two texts are versions of each other.
func boilerplateOf(sample []shingles) (common shingles) {
	counts := map[uint32]int{}
	for _, hash := range slices.Concat(sample...) {
		counts[hash]++
		if counts[hash] == max(2, (len(sample)+1)/2) {
			common = append(common, hash)
		}
	}
	slices.Sort(common)
	return common
}

// readWords sets the words of stored documents.
func (s *Source) readWords(ctx context.Context, docs []*stored) error {
	return s.readLacking(ctx, docs, func(d *stored) bool { return d.words == nil }, func(d *stored, doc *Document) {
		d.words = shinglesOf(doc.Texts)
	})
}

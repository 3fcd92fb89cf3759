package textindex

import (
	"encoding/binary"

	"github.com/snipdb/snipdb/storage/search/text"
)

// A segment stores a term's postings by owner, and decoding them takes most of a search's time if they are many. So the
// large owners of a search are treated like a collection: their posting lists are cached decoded, under a key that
// names these owners. The lists have no other owner's postings, so other owners' texts affect no score.
//
// The search's other owners, such as a user beside a knowledge base, differ from one search to the next. Their few
// postings are decoded each time, and merged into a copy of the cached list.

// defaultLargeOwnerSnippets is the default of Options.LargeOwnerSnippets.
const defaultLargeOwnerSnippets = 10_000

// ownerSplit divides the searched owners by how their postings are read. The zero value is for a whole collection.
type ownerSplit struct {
	// large are the large owners, or nil if there are none. keySuffix names them in the keys of the postings cache.
	large     *text.Owners
	keySuffix string
	// others are the other searched owners. It is nil if the search has only large owners, or names none.
	others *text.Owners
}

func (s *Search) splitOwners() ownerSplit {
	var large, others []uint32
	for i, counts := range s.KnownCounts {
		if counts.Snippets >= s.indexes.largeOwnerSnippets {
			large = append(large, s.numbers[i])
		} else {
			others = append(others, s.numbers[i])
		}
	}
	if large == nil {
		return ownerSplit{others: s.owners}
	}
	split := ownerSplit{large: text.NewOwners(large)}
	suffix := []byte{0xff} // no term has that byte
	for _, owner := range split.large.List() {
		suffix = binary.AppendUvarint(suffix, uint64(owner))
	}
	split.keySuffix = string(suffix)
	if others != nil {
		split.others = text.NewOwners(others)
	}
	return split
}

// cachesLists reports whether the search reads decoded lists: those of the whole collection, or of large owners.
func (s *ownerSplit) cachesLists() bool { return s.large != nil || s.others == nil }

// largeOwners returns the sorted numbers of the large owners, or nil.
func (s *ownerSplit) largeOwners() []uint32 {
	if s.large == nil {
		return nil
	}
	return s.large.List()
}

package storage

import (
	"encoding/binary"
	"fmt"
	"iter"

	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
)

// contentFamily is a column family whose rows have their digests in the snippets' meta rows.
type contentFamily struct {
	cf   int
	noun string
	// strays describes the rows that no snippet refers to.
	strays string
	// rows yields the key and the digest of each row that a snippet has in this family. Each key is built in buf, and
	// is valid only until the next key is yielded.
	rows func(buf []byte, s *verifiedSnippet) iter.Seq2[[]byte, uint64]
	// content returns the part of a row that the digest covers, or nil if the row is missing or malformed.
	content func(row []byte) []byte
}

var contentFamilies = [...]contentFamily{
	{
		cf:     cfText,
		noun:   "text",
		strays: "texts belong to no snippet",
		rows: func(buf []byte, s *verifiedSnippet) iter.Seq2[[]byte, uint64] {
			return func(yield func([]byte, uint64) bool) {
				yield(appendTextKey(buf, s.coll, s.meta.Number), s.meta.TextDigest)
			}
		},
		content: func(row []byte) []byte { return cutText(row).content },
	},
	{
		cf:     cfVectors,
		noun:   "vector",
		strays: "vectors belong to no snippet that has one",
		rows: func(buf []byte, s *verifiedSnippet) iter.Seq2[[]byte, uint64] {
			return func(yield func([]byte, uint64) bool) {
				m := s.meta
				if m.Embedded && !yield(appendVectorKey(buf, m.firstSpace(s.coll), s.owner, m.Number), m.VectorDigest) {
					return
				}
				if m.Second.isStored() {
					yield(appendVectorKey(buf, m.Second.Space, s.owner, m.Number), m.Second.Digest)
				}
			}
		},
		content: func(row []byte) []byte { return row },
	},
}

// verifiedSnippet is a decoded meta row.
type verifiedSnippet struct {
	coll  uint32
	owner snippet.Owner
	meta  *SnippetMeta
}

func decodeVerifiedSnippet(key, value []byte) (*verifiedSnippet, error) {
	owner, suffix, ok := snippet.CutOwner(key[min(len(key), 4):])
	if !ok || len(suffix) != 12 {
		return nil, fmt.Errorf("a snippet's key %x is no such key", key)
	}
	meta, err := decodeSnippetMeta(value)
	if err != nil {
		where, _ := DescribeKey(rocks.FamilyName(cfSnippetMeta), key)
		return nil, fmt.Errorf("%s: %w", where, err)
	}
	return &verifiedSnippet{coll: binary.BigEndian.Uint32(key), owner: owner, meta: meta}, nil
}

// snippets compares the texts and vectors with their digests in the meta rows. The three families are sorted
// differently, so it scans each once and compares sums. Looking rows up would decompress a block for every snippet.
func (r *verifier) snippets() error {
	var expected [len(contentFamilies)]snippet.Sum
	err := r.each(cfSnippetMeta, func(key, value []byte) error {
		sum := r.count(cfSnippetMeta, key, value)
		s, err := decodeVerifiedSnippet(key, value)
		if err != nil {
			r.problem("%v", err)
			return nil
		}
		c := r.collection(s.coll)
		c.metas = c.metas.Add(sum)
		for i, f := range contentFamilies {
			for key, digest := range f.rows(r.key(), s) {
				expected[i] = expected[i].Add(r.digestSum(f.cf, key, digest))
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	for i, f := range contentFamilies {
		if err := r.contents(f, expected[i]); err != nil {
			return err
		}
	}
	return nil
}

// digestSum hashes a digest together with its row's key, so that rows which have swapped places change the total.
func (r *verifier) digestSum(cf int, key []byte, digest uint64) snippet.Sum {
	var value [8]byte
	binary.BigEndian.PutUint64(value[:], digest)
	return rowSum(&r.hasher, cf, key, value[:])
}

// contents scans a family and sums the digests of its rows. Only if the sum differs from expected, or a row is
// malformed, does it search for the damaged rows.
func (r *verifier) contents(f contentFamily, expected snippet.Sum) error {
	var found snippet.Sum
	var rows int64
	malformed := false // tracked separately, because a malformed row has the same digest as empty content
	err := r.each(f.cf, func(key, row []byte) error {
		rows++
		content := f.content(row)
		malformed = malformed || content == nil
		found = found.Add(r.digestSum(f.cf, key, xxhash.Sum64(content)))
		return nil
	})
	if err != nil || found == expected && !malformed {
		return err
	}
	return r.nameDamage(f, rows)
}

// nameDamage looks up each snippet's rows in a family, and reports those that are wrong or missing. rows is the
// family's total number of rows, from which it also learns how many belong to no snippet.
func (r *verifier) nameDamage(f contentFamily, rows int64) error {
	named := false
	err := r.each(cfSnippetMeta, func(metaKey, value []byte) error {
		s, _ := decodeVerifiedSnippet(metaKey, value)
		if s == nil { // the first scan has reported it
			return nil
		}
		for key, digest := range f.rows(r.key(), s) {
			row, err := r.past(f.cf, key)
			if err != nil {
				return err
			}
			if content := f.content(row); content == nil || xxhash.Sum64(content) != digest {
				where, _ := DescribeKey(rocks.FamilyName(cfSnippetMeta), metaKey)
				r.problem("%s: the %s (%d bytes, there %v) is not the one that was written",
					where, f.noun, len(content), row != nil)
				named = true
			}
			if row != nil {
				rows--
			}
			if err := r.row(len(row)); err != nil {
				return err
			}
		}
		return nil
	})
	switch {
	case err != nil:
		return err
	case rows > 0:
		r.problem("%d %s", rows, f.strays)
	case !named: // the sums differ although every lookup succeeded, for example because two snippets share a row
		r.problem("the rows of %s don't match the snippets one to one", rocks.FamilyName(f.cf))
	}
	return nil
}

package text

import (
	"iter"
	"slices"
)

// termTable interns terms: it gives each an id, counting up from 0. It has no pointer for each term that the garbage
// collector would have to follow.
type termTable struct {
	// text has all terms, one after the other, and ends the end of each. A term's id is its index in ends.
	text   []byte
	ends   []uint32
	byHash hashChains // by wordHash
}

// add adds a term that the table doesn't have.
func (t *termTable) add(term string) {
	t.text = append(t.text, term...)
	t.ends = append(t.ends, uint32(len(t.text)))
	t.byHash.add(wordHash(term))
}

// term returns the term with an id.
func (t *termTable) term(id uint32) []byte {
	if id == 0 {
		return t.text[:t.ends[0]]
	}
	return t.text[t.ends[id-1]:t.ends[id]]
}

// find returns the id of a term.
func (t *termTable) find(term string) (id uint32, found bool) {
	for id := range t.byHash.with(wordHash(term)) {
		if string(t.term(id)) == term {
			return id, true
		}
	}
	return 0, false
}

// appendWithPrefix appends the terms that begin with a prefix.
func (t *termTable) appendWithPrefix(list []string, prefix string) []string {
	for id := range uint32(len(t.ends)) {
		if term := t.term(id); len(term) >= len(prefix) && string(term[:len(prefix)]) == prefix {
			list = append(list, string(term))
		}
	}
	return list
}

// shrink frees unused capacity.
func (t *termTable) shrink() {
	t.text = slices.Clone(t.text)
	t.ends = slices.Clone(t.ends)
	t.byHash.links = slices.Clone(t.byHash.links)
}

func (t *termTable) bytes() int { return cap(t.text) + 4*cap(t.ends) + t.byHash.bytes() }

// hashChains is a hash table with chaining that maps a hash to the ids with that hash. Ids count up from 0.
type hashChains struct {
	// heads and link.next hold an id plus one, or 0 at the end of a chain. The length of heads is a power of two.
	heads []uint32
	links []link // by id
	// filter is a blocked Bloom filter of the hashes, with 16 bits for each head.
	filter []uint64
}

type link struct{ hash, next uint32 }

// add adds the next id.
func (c *hashChains) add(hash uint32) {
	c.links = append(c.links, link{hash: hash})
	first := len(c.links) - 1
	if len(c.links) > len(c.heads) {
		// The table is full. Double it, and insert all ids again instead of only the new one.
		c.heads = make([]uint32, max(2*len(c.heads), 16))
		c.filter = make([]uint64, len(c.heads)/4)
		first = 0
	}
	for id := first; id < len(c.links); id++ {
		hash := c.links[id].hash
		c.filter[hash&uint32(len(c.filter)-1)] |= filterBits(hash)
		head := &c.heads[hash&uint32(len(c.heads)-1)]
		c.links[id].next = *head
		*head = uint32(id + 1)
	}
}

func filterBits(hash uint32) uint64 { return 1<<(hash>>26) | 1<<(hash>>20&63) }

// mayHave is true if an id has a hash, and for about 2 % of the other hashes. The table must not be empty.
func (c *hashChains) mayHave(hash uint32) bool {
	bits := filterBits(hash)
	return c.filter[hash&uint32(len(c.filter)-1)]&bits == bits
}

// with yields the ids with a hash.
func (c *hashChains) with(hash uint32) iter.Seq[uint32] {
	return func(yield func(uint32) bool) {
		if len(c.heads) == 0 {
			return
		}
		for next := c.heads[hash&uint32(len(c.heads)-1)]; next != 0; next = c.links[next-1].next {
			if c.links[next-1].hash == hash && !yield(next-1) {
				return
			}
		}
	}
}

func (c *hashChains) bytes() int { return 4*cap(c.heads) + 8*cap(c.links) + 8*cap(c.filter) }

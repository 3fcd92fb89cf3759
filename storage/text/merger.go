package text

import (
	"slices"
)

// Merger joins the chunks that a term has in several segments. It reuses its memory from term to term.
type Merger struct {
	// groups are those of the added chunks. Their postings are parts of decoded, in order.
	groups  []Group
	decoded []Posting
	// The rest is scratch space for Take.
	order  []uint64
	joined []Group
	copied []Posting
}

// Add decodes a chunk. The postings of each owner must follow those that it has in the earlier chunks.
func (m *Merger) Add(chunk []byte) error {
	return EachOwner(chunk, func(owner uint32, body []byte) error {
		decoded, err := decodePostings(body, m.decoded)
		if err != nil {
			return err
		}
		if cap(decoded) != cap(m.decoded) {
			m.moveGroups(decoded)
		}
		m.groups = append(m.groups, Group{Owner: owner, Postings: decoded[len(m.decoded):]})
		m.decoded = decoded
		return nil
	})
}

// moveGroups points the groups to a copy of their postings, so that the outgrown array can be freed.
func (m *Merger) moveGroups(postings []Posting) {
	for i := range m.groups {
		n := len(m.groups[i].Postings)
		m.groups[i].Postings = postings[:n]
		postings = postings[n:]
	}
}

// Take returns one group for each owner, sorted, and empties the merger. They are valid until the next call of Add.
func (m *Merger) Take() []Group {
	groups := m.groups
	postings := len(m.decoded)
	m.groups = m.groups[:0]
	m.decoded = m.decoded[:0]
	if ownersAscend(groups) { // as in a single chunk
		return groups
	}
	// With the index in the lower half of the key, the sort is stable.
	m.order = m.order[:0]
	for i := range groups {
		m.order = append(m.order, uint64(groups[i].Owner)<<32|uint64(i))
	}
	slices.Sort(m.order)
	m.joined = m.joined[:0]
	m.copied = slices.Grow(m.copied[:0], postings)
	first := 0 // the index in copied of the current owner's first posting
	for i, key := range m.order {
		g := &groups[uint32(key)]
		m.copied = append(m.copied, g.Postings...)
		if i+1 == len(m.order) || uint32(m.order[i+1]>>32) != g.Owner {
			m.joined = append(m.joined, Group{Owner: g.Owner, Postings: m.copied[first:]})
			first = len(m.copied)
		}
	}
	return m.joined
}

// ownersAscend reports whether groups are sorted by owner, and no owner has two.
func ownersAscend(groups []Group) bool {
	for i := 1; i < len(groups); i++ {
		if groups[i].Owner <= groups[i-1].Owner {
			return false
		}
	}
	return true
}

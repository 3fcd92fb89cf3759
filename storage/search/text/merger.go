package text

import (
	"slices"
)

// Merger joins the chunks that a term has in several segments. It reuses its memory from term to term.
type Merger struct {
	// groups holds the groups of the chunks added so far. Their postings are consecutive subslices of decoded.
	groups  []Group
	decoded []Posting
	// The rest is scratch space for Take.
	order  []uint64
	joined []Group
	copied []Posting
}

// Add decodes a chunk and adds its postings. Add chunks in order: for each owner, the chunk's snippet numbers must be
// higher than those in the earlier chunks.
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

// moveGroups is called when m.decoded has been reallocated. It points the groups into the new array, postings, so that
// the old array can be freed.
func (m *Merger) moveGroups(postings []Posting) {
	for i := range m.groups {
		n := len(m.groups[i].Postings)
		m.groups[i].Postings = postings[:n]
		postings = postings[n:]
	}
}

// Take returns one group for each owner, sorted by owner, and empties the merger. The groups are valid until the next
// call of Add.
func (m *Merger) Take() []Group {
	groups := m.groups
	postings := len(m.decoded)
	m.groups = m.groups[:0]
	m.decoded = m.decoded[:0]
	if ownersAscend(groups) { // nothing to merge, for example if there was only one chunk
		return groups
	}
	// Each sort key has the owner in its upper half and the group's index in its lower half, which makes the sort
	// stable.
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

package snippet

import "slices"

// LargestOwners selects the owners with the most documents from any number of them, in bounded memory.
type LargestOwners struct {
	// Limit is the number of owners to keep. It is at least 1.
	Limit int
	// groups has fewer than 2·Limit elements. If isCut is set, the first Limit of them are sorted.
	groups []Group
	isCut  bool
}

// Add offers an owner with the number of all its counted documents. No owner may be offered twice.
func (l *LargestOwners) Add(o Owner, documents int) {
	if o.IsZero() || documents == 0 || l.isCut && documents < l.groups[l.Limit-1].Documents {
		return
	}
	g := Group{Value: string(ownerValue(o)), Documents: documents}
	if l.isCut && compareGroups(g, l.groups[l.Limit-1]) > 0 {
		return
	}
	l.groups = append(l.groups, g)
	if len(l.groups) == 2*l.Limit {
		l.cut()
		l.isCut = true
	}
}

func (l *LargestOwners) cut() {
	slices.SortFunc(l.groups, compareGroups)
	l.groups = l.groups[:min(len(l.groups), l.Limit)]
}

// Count returns a count of so many documents, whose groups are those of the largest owners that are in a partition.
func (l *LargestOwners) Count(documents int, partition *Partition) *Count {
	l.cut()
	count := &Count{Partition: partition}
	count.Merge(documents, l.groups)
	return count
}

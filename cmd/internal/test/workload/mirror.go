package workload

import (
	"maps"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// documentKey identifies a document in a collection, whether ids are global or per owner.
type documentKey struct {
	owner wire.Owner // zero if the document has none
	id    string
}

func keyOf(owner *wire.Owner, id string) documentKey {
	if owner == nil {
		return documentKey{id: id}
	}
	return documentKey{*owner, id}
}

// ownerOrNil returns the owner as requests name it.
func (k documentKey) ownerOrNil() *wire.Owner {
	if k.owner == (wire.Owner{}) {
		return nil
	}
	return &k.owner
}

func (k documentKey) String() string {
	if k.owner == (wire.Owner{}) {
		return k.id
	}
	return k.id + " of " + k.owner.Type + ":" + k.owner.ID
}

// documentSet has documents by their keys. The documents are never modified, so copies of the map share them.
type documentSet map[documentKey]*wire.Document

// keysOfBoth returns the keys that are in a or b, sorted.
func keysOfBoth(a, b documentSet) []documentKey {
	all := documentSet{}
	maps.Copy(all, a)
	maps.Copy(all, b)
	byName := func(x, y documentKey) int { return strings.Compare(x.String(), y.String()) }
	return slices.SortedFunc(maps.Keys(all), byName)
}

// mirror is a copy of a collection, or of one owner's documents, that is kept only from the change feed.
type mirror struct {
	name      string      // in violations
	owner     *wire.Owner // whose feed it is; nil for the whole collection
	documents documentSet
	// revisions has the highest revision of each document since the last reset, also of deleted documents.
	revisions map[documentKey]uint64
	cursor    string // continues the feed after the changes that were applied
}

func newMirror(name string, owner *wire.Owner) *mirror {
	return &mirror{name: name, owner: owner, documents: documentSet{}, revisions: map[documentKey]uint64{}}
}

func (m *mirror) clone() *mirror {
	return &mirror{m.name, m.owner, maps.Clone(m.documents), maps.Clone(m.revisions), m.cursor}
}

// apply applies a change of the feed, and checks it against the earlier changes.
func (m *mirror) apply(c wire.Change) (found Violations) {
	key := keyOf(c.Owner, c.ID)
	if m.owner != nil && key.owner != *m.owner {
		found.Add("feed_owner", m.name, "the feed has a change of %v", key)
	}
	d := c.Document
	hasOtherKey := d != nil && keyOf(d.Owner, d.ID) != key
	if c.Deleted != (d == nil) || hasOtherKey {
		found.Add("mirror", m.name, "the change of %v contradicts its document: %.300s", key, asJSON(c))
		return found
	}
	if c.Deleted {
		delete(m.documents, key)
		return found
	}
	switch highest := m.revisions[key]; {
	case d.Revision < highest:
		found.Add("feed_order", m.name, "%v went back from revision %d to %d", key, highest, d.Revision)
	case d.Revision == highest && m.documents[key] == nil:
		found.Add("feed_order", m.name, "%v came back with revision %d after its deletion", key, d.Revision)
	}
	m.documents[key] = d
	m.revisions[key] = max(m.revisions[key], d.Revision)
	return found
}

// compare checks that the mirror equals a listing with snippets. Nobody may be writing.
func (m *mirror) compare(listed documentSet) (found Violations) {
	for _, key := range keysOfBoth(m.documents, listed) {
		mirrored := asJSON(m.documents[key])
		stored := asJSON(listed[key])
		if mirrored != stored {
			found.Add("mirror", m.name, "at the end, %v is %.300s in the mirror, and %.300s in the collection",
				key, mirrored, stored)
		}
	}
	return found
}

// audit compares the mirror with a listing while clients write. The listing was read after the mirror's last change,
// and then the feed was read from the mirror's cursor to its end, which gave the later changes. So a document without a
// later change was the same all the time, and the last change of any other is at least as new as the listing.
//
// A document that expires may be missing from the listing, which hides it before the feed reports its deletion.
func (m *mirror) audit(listed documentSet, later []wire.Change) (found Violations) {
	after := m.clone()
	changed := map[documentKey]bool{}
	for _, c := range later {
		found = append(found, after.apply(c)...)
		changed[keyOf(c.Owner, c.ID)] = true
	}
	for _, key := range keysOfBoth(after.documents, listed) {
		mirrored := after.documents[key]
		stored := listed[key]
		switch {
		case mirrored == nil && !changed[key]:
			found.Add("mirror", m.name, "the feed has missed %v, which has revision %d", key, stored.Revision)
		case mirrored == nil: // it was deleted after the listing
		case stored == nil && !changed[key] && mirrored.ExpiresAt == nil:
			found.Add("mirror", m.name, "the feed has missed the deletion of %v after revision %d",
				key, mirrored.Revision)
		case stored == nil: // it was written after the listing, or has expired
		case mirrored.Revision > stored.Revision && changed[key]: // it was changed after the listing
		case mirrored.Revision != stored.Revision:
			found.Add("mirror", m.name, "%v has revision %d at the end of the feed, and had %d in an earlier listing",
				key, mirrored.Revision, stored.Revision)
		}
	}
	return found
}

package storage

import (
	"context"
	"maps"
	"math"
	"sync"

	"github.com/snipdb/snipdb/storage/snippet"
)

// The field index lacks the fields of the objects in a list. So a lookup of a.b must also read the documents in which a
// is a list of objects. But the index gives an object at a the same key as such a list, and a filter usually names a.b
// because most documents have an object there.
//
// When a lookup meets too many documents with that key, a background goroutine therefore reads the collection once, and
// records the documents that really have lists of objects. Commits add theirs from then on. Nothing is ever removed,
// because the filter is tested on each candidate anyway.

const (
	// maxListsPerField and maxListedFields bound the record of a collection, to some MB at worst. Beyond
	// them, lookups use the key of the field index.
	maxListsPerField = fewDocuments / 2
	maxListedFields  = 64
)

// objectList says that a document has a list of objects. key is the list's key in the field index.
type objectList struct {
	coll    uint32
	key, id string
}

// objectLists records which documents have lists of objects, for the collections whose lookups have needed that.
type objectLists struct {
	db   *DB
	ctx  context.Context // ends the scans
	stop context.CancelFunc
	// scanning is held during a scan, so that scans take one CPU.
	scanning sync.Mutex

	// mu guards colls and its values. It is taken after DB.commits.
	mu    sync.Mutex
	colls map[uint32]*collectionLists
}

// collectionLists is the record of one collection.
type collectionLists struct {
	// from is the Raft index of the oldest view for which the record is complete. It is MaxUint64 during the scan.
	from uint64
	// byKey has the documents by the keys of their lists. A key whose documents are too many has the value nil.
	byKey map[string]candidates
	// overflowed is set if some keys are missing from byKey.
	overflowed bool
}

func newObjectLists(db *DB) *objectLists {
	o := &objectLists{db: db, colls: map[uint32]*collectionLists{}}
	o.ctx, o.stop = context.WithCancel(context.Background())
	return o
}

// find returns the documents that may have a list of objects with a key, in the view with the Raft index at. It returns
// nil if they are unknown. o is nil in a read-only database.
func (o *objectLists) find(coll uint32, key []byte, at uint64) candidates {
	if o == nil {
		return nil
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	c := o.colls[coll]
	if c == nil || at < c.from {
		return nil
	}
	if found, listed := c.byKey[string(key)]; listed || c.overflowed {
		return maps.Clone(found)
	}
	return candidates{}
}

// request starts the scan of a collection, unless it has been started before.
func (o *objectLists) request(coll uint32) {
	if o == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.colls[coll] != nil {
		return
	}
	c := &collectionLists{from: math.MaxUint64, byKey: map[string]candidates{}}
	o.colls[coll] = c
	go func() {
		// After an error, the record stays incomplete, and lookups read documents. These reads report any damage.
		if at, err := o.scan(coll); err == nil {
			o.mu.Lock()
			c.from = at
			o.mu.Unlock()
		}
	}()
}

// scan records the lists of a collection's stored documents, and returns the Raft index of the view that it has read.
func (o *objectLists) scan(coll uint32) (at uint64, err error) {
	o.scanning.Lock()
	defer o.scanning.Unlock()
	v, err := filterDB{o.db}.View() // every commit is either in this view, or finds the collection in o.colls
	if err != nil {
		return 0, err
	}
	defer v.Close()
	var lists []objectList
	for d := range v.Documents(o.ctx, coll, &err) {
		lists = appendObjectLists(lists[:0], coll, d.ID, d.Metadata)
		o.commit(lists, nil)
	}
	return v.Index(), err
}

func appendObjectLists(lists []objectList, coll uint32, id string, metadata []byte) []objectList {
	for _, key := range snippet.ObjectListKeys(metadata) {
		lists = append(lists, objectList{coll, key, id})
	}
	return lists
}

// commit records the lists that a commit writes, before the database has them, and forgets the collections that it
// deletes.
func (o *objectLists) commit(lists []objectList, dropped []uint32) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, list := range lists {
		if c := o.colls[list.coll]; c != nil {
			c.add(list)
		}
	}
	for _, coll := range dropped {
		delete(o.colls, coll)
	}
}

func (c *collectionLists) add(list objectList) {
	found, listed := c.byKey[list.key]
	switch {
	case !listed && len(c.byKey) == maxListedFields:
		c.overflowed = true
	case !listed:
		c.byKey[list.key] = candidates{list.id: true}
	case len(found) == maxListsPerField && !found[list.id]:
		c.byKey[list.key] = nil
	case found != nil:
		found[list.id] = true
	}
}

package snippet

import (
	"cmp"
	"encoding/json"
	"slices"

	"github.com/cespare/xxhash/v2"
)

// MaxGroups bounds the distinct values in a count by a field.
const MaxGroups = 1_000

// GroupByOwner takes the place of a metadata field in a count by the documents' owners.
const GroupByOwner = "\x00owner"

const (
	// maxPartitionBytes bounds the memory of the groups of one Partition. That is about 50,000 short values.
	maxPartitionBytes = 8 << 20
	// MaxLargeGroupBytes bounds the sum of a count's values that are longer than OldMetadataBytes.
	MaxLargeGroupBytes = 8 << 20
	// groupBytes is the memory of a group without its key and its value.
	groupBytes = 128
)

// Partition selects a share of a field's values. The values are split by hash into 2^Bits partitions, and a value is in
// this one if the top Bits bits of its hash equal Number. The zero Partition has all values. All shards must use the
// same hash.
type Partition struct {
	Bits   uint8
	Number uint64
}

func (p *Partition) has(equalityKey string) bool {
	return p == nil || xxhash.Sum64String(equalityKey)>>(64-p.Bits) == p.Number
}

// Count is the number of documents that a query finds and, if it groups by a field, their numbers by its values. Values
// that a filter takes for equal form one group: 1 and 1.0, or one time in several zones. A list counts in the group of
// each of its elements.
type Count struct {
	Documents int
	// Partition, if not nil, leaves out the groups of all other partitions. The groups are then bounded by their
	// memory instead of MaxGroups.
	Partition *Partition
	groups    map[string]*Group // by equality key
	bytes     int               // the memory of groups
	// largeBytes is the size of the values that are longer than OldMetadataBytes.
	largeBytes int
}

// Group is a value of a field, with the number of documents that have it.
type Group struct {
	// Value is JSON. Of several spellings of a time it is the least, so that it doesn't depend on the order in which
	// documents were counted.
	Value     string
	Documents int
	// last is the value of Count.Documents when the group was last incremented. It keeps a document with the same
	// value twice from counting twice.
	last int
}

// Add counts a document. If field is not empty, the document also counts in the groups of its values of that field.
func (c *Count) Add(d *Document, field string) {
	c.Documents++
	switch field {
	case "":
		return
	case GroupByOwner:
		c.Increment(c.GroupOfOwner(d.Owner))
		return
	}
	// The function returns false to visit all values at the path.
	newPath(field).each(d.Metadata, func(raw []byte) bool {
		if raw[0] != '[' {
			c.Increment(c.group(canonicalValue(raw)))
			return false
		}
		for element := range arrayElements(raw) {
			c.Increment(c.group(canonicalValue(element)))
		}
		return false
	})
}

// GroupOf returns the group of a term. It is for callers that count from index terms instead of metadata. For each
// document, such a caller increments Documents, and then calls Increment with the group of each of the document's
// terms.
//
// The group is nil for a list, whose elements have terms of their own, and for a value in another partition. ok is
// false if the term doesn't contain its value. The caller must then count the document with Add.
func (c *Count) GroupOf(t Term) (g *Group, ok bool) {
	if t[1] == '[' && !t.element() {
		return nil, true
	}
	if t.opaque() {
		return nil, false
	}
	return c.group(t.value()), true
}

// GroupOfOwner returns the group of an owner. It is nil for no owner, and for one in another partition.
func (c *Count) GroupOfOwner(o Owner) *Group {
	if o.IsZero() {
		return nil
	}
	return c.group(canonicalValue(ownerValue(o)))
}

// ownerValue returns the Group.Value of an owner.
func ownerValue(o Owner) []byte {
	value, _ := json.Marshal(struct { // texts always encode
		ID   string `json:"id"`
		Type string `json:"type"`
	}{o.ID, o.Type})
	return value
}

// Increment counts the current document in a group, unless it is counted there already or the group is nil.
func (c *Count) Increment(g *Group) {
	if g != nil && g.last != c.Documents {
		g.last = c.Documents
		g.Documents++
	}
}

// group returns the group of a value, or nil if it is of another partition.
func (c *Count) group(v operand) *Group {
	key := v.equalityKey()
	if !c.Partition.has(key) {
		return nil
	}
	value := string(v.appendNormalized(nil))
	g := c.groups[key]
	if g == nil {
		if c.groups == nil {
			c.groups = map[string]*Group{}
		}
		g = &Group{Value: value}
		c.groups[key] = g
		// Count the key twice instead of the key and the value. The value's length depends on which spelling of it came
		// first.
		c.bytes += groupBytes + 2*len(key)
		if len(value) > OldMetadataBytes {
			c.largeBytes += len(value)
		}
	}
	g.Value = min(g.Value, value)
	return g
}

// Merge adds the count of other documents, such as those of another shard. groups are what Groups has returned there.
func (c *Count) Merge(documents int, groups []Group) {
	c.Documents += documents
	for _, g := range groups {
		if sum := c.group(canonicalValue([]byte(g.Value))); sum != nil {
			sum.Documents += g.Documents
		}
	}
}

// TooManyGroups reports whether there are more than MaxGroups groups, or more than a Partition may have, or whether
// their values are TooLarge. Counting may stop then, so the numbers may be too low.
func (c *Count) TooManyGroups() bool {
	if c.Partition != nil {
		return c.bytes > maxPartitionBytes
	}
	return len(c.groups) > MaxGroups || c.TooLarge()
}

// TooLarge reports whether the long values exceed MaxLargeGroupBytes.
func (c *Count) TooLarge() bool { return c.largeBytes > MaxLargeGroupBytes }

// Groups returns the groups, the largest first, and groups of equal size by value.
func (c *Count) Groups() []Group {
	var groups []Group
	for _, g := range c.groups {
		groups = append(groups, Group{Value: g.Value, Documents: g.Documents})
	}
	slices.SortFunc(groups, compareGroups)
	return groups
}

func compareGroups(a, b Group) int {
	return cmp.Or(cmp.Compare(b.Documents, a.Documents), cmp.Compare(a.Value, b.Value))
}

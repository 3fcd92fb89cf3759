package snippet

import (
	"cmp"
	"strings"
)

// While a collection changes its model, it has two generations of vectors. Each is stored in its own space, which is a
// number from the same counter as the ids of collections. cluster/embedder/DESIGN.md has the states and invariants.

// NextGeneration is the generation that waits for the switch. It is zero unless the model is changing.
type NextGeneration struct {
	// Generation identifies it in all shards. It is the time at which the change began, in Unix milliseconds.
	Generation int64
	Space      uint32
	// Embedder, Model and Dimension become the collection's. The last two are fixed once Embedded is above 0.
	Embedder, Model string
	Dimension       int
	// Embedded counts the snippets that have a vector of this generation, and Refused those that the model has refused.
	Embedded, Refused uint64
	// Paired and Lost count those of them that have a serving vector too.
	Paired, Lost uint64
	// Late counts the snippets from the number LateFrom on, where the change began, that have only a client's serving
	// vector. The switch doesn't wait for the last of these, because clients may never stop writing them.
	LateFrom, Late uint64
	// Closings counts the attempts to switch. During each, texts get their waiting vector first.
	Closings uint64
	// Confirmed allows the switch however many vectors are lost.
	Confirmed bool
	// OldModelGone means that the collection's embedder doesn't make vectors like the serving ones.
	OldModelGone bool
}

// Add adds the counters of another shard.
func (n *NextGeneration) Add(other NextGeneration) {
	if n.Space == 0 { // this shard has joined, and doesn't know of the change yet
		*n = other
		return
	}
	n.Embedded += other.Embedded
	n.Refused += other.Refused
	n.Paired += other.Paired
	n.Lost += other.Lost
	n.Late += other.Late
}

// RetiredGeneration is a generation whose vectors are being removed. It is zero if there is none.
type RetiredGeneration struct {
	Space     uint32
	Dimension int
	// Below is the number from which on no snippet has such a vector.
	Below uint64
}

// VectorSpace returns the space of the vectors that serve.
func (c *Collection) VectorSpace() uint32 { return cmp.Or(c.Space, c.ID) }

// Changing reports whether a generation waits for the switch.
func (c *Collection) Changing() bool { return c.Next.Space != 0 }

// LatestEmbedder returns the embedder that was set last: that of the waiting generation, if there is one.
func (c *Collection) LatestEmbedder() string { return cmp.Or(c.Next.Embedder, c.Embedder) }

// Retiring reports whether the vectors of a generation are being removed.
func (c *Collection) Retiring() bool { return c.Retired.Space != 0 }

// Waiting returns a changing collection with its waiting generation in the place of the one that serves.
func (c *Collection) Waiting() *Collection {
	w := *c
	w.Space = c.Next.Space
	w.Embedder = c.Next.Embedder
	w.Model = c.Next.Model
	w.Dimension = c.Next.Dimension
	w.Embedded = c.Next.Embedded
	return &w
}

// IsWaiting reports whether c is a result of Waiting.
func (c *Collection) IsWaiting() bool { return c.Changing() && c.Space == c.Next.Space }

// Missing returns how many snippets the switch waits for: they have a serving vector, and the new model hasn't had
// their texts yet.
func (c *Collection) Missing() uint64 { return c.Embedded - c.Next.Paired - c.Next.Lost - c.Next.Late }

// NeedsConfirmation reports whether the switch would cost over 1 % of the vectors, and nobody has agreed to that.
func (c *Collection) NeedsConfirmation() bool {
	return !c.Next.Confirmed && 100*c.Next.Lost > c.Embedded
}

// Identify reports whether a client's vector belongs to the waiting generation. known is false if neither its dimension
// nor the name of its model tells, and then it does.
func (c *Collection) Identify(dimension int, model string) (waiting, known bool) {
	if !c.Changing() || dimension != c.Next.Dimension {
		return false, true
	}
	if dimension != c.Dimension {
		return true, true
	}
	isNew := namesModel(model, c.Next.Model)
	isOld := namesModel(model, c.Model)
	if c.Model == "" && c.Next.Model != "" { // clients have sent the old vectors, so any other name is their model's
		isOld = model != "" && !isNew
	}
	return isNew || !isOld, isOld != isNew
}

// namesModel reports whether a client's name for a model means a recorded one. The result decides what a log entry
// does, so it must never change.
func namesModel(name, recorded string) bool {
	base := func(model string) string {
		model, _, _ = strings.Cut(model, "@") // the fingerprints of a local model
		model = model[strings.LastIndex(model, "/")+1:]
		return strings.TrimSuffix(model, ":latest")
	}
	return name != "" && recorded != "" && strings.EqualFold(base(name), base(recorded))
}

// CountsLag reports whether the counts of embedded snippets in documents and in the text index may not be those of the
// generation that serves in c. They count each snippet's first vector.
func (c *Collection) CountsLag() bool { return c.Retiring() || c.IsWaiting() }

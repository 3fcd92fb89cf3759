package snippet

import (
	"cmp"
	"strings"
)

// A generation is the set of vectors that one model has made for a collection. Usually a collection has one generation,
// which serves all reads and searches. A change of the model has three steps:
//
//  1. The new model fills a second generation, which waits while the old generation still serves.
//  2. At the switch, the new generation begins to serve, and the old generation is retired.
//  3. The retired vectors are removed in the background.
//
// Each generation is stored under a key prefix of its own, called its space. Spaces and the ids of collections come
// from the same counter. cluster/embedder/DESIGN.md has the invariants.

// VectorSpace returns the space of the vectors that serve.
func (c *Collection) VectorSpace() uint32 { return cmp.Or(c.Space, c.ID) }

// Changing reports whether a generation waits for the switch.
func (c *Collection) Changing() bool { return c.Next.Space != 0 }

// NextGeneration is the generation that waits for the switch. It is zero unless the model is changing.
type NextGeneration struct {
	// Generation is the time at which the change began, in Unix milliseconds. Unlike Space, it is equal in all shards.
	Generation int64
	Space      uint32
	// The switch copies Embedder, Model and Dimension to the collection. The first vector fixes Model and Dimension.
	Embedder, Model string
	Dimension       int
	// Embedded counts the snippets that have a new vector. Refused counts the texts that the new model has refused.
	Embedded, Refused uint64
	// Paired counts the snippets that have both an old and a new vector. Lost counts the refused snippets that have an
	// old vector, which they lose at the switch.
	Paired, Lost uint64
	// LateFrom is the number of the first snippet that was written during the change. Late counts the snippets from
	// there on that have an old vector from a client, and no new vector yet. The switch doesn't wait for Late to reach
	// 0, because clients may never stop writing such snippets.
	LateFrom, Late uint64
	// Closings counts the attempts to switch. During an attempt, a text gets its new vector before its old one, so that
	// Missing reaches 0 even under constant writes.
	Closings uint64
	// Confirmed allows the switch however many vectors are lost.
	Confirmed bool
	// OldModelGone means that no embedder could reproduce the old vectors when reembed was called.
	OldModelGone bool
}

// Add adds the counters of another shard.
func (n *NextGeneration) Add(other NextGeneration) {
	if n.Space == 0 { // n is from a new shard that doesn't know of the change yet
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
	// Below is how far the removal has come: only snippets with a lower number may still have a retired vector.
	Below uint64
}

// LatestEmbedder returns the new embedder during a change, and otherwise the collection's embedder.
func (c *Collection) LatestEmbedder() string { return cmp.Or(c.Next.Embedder, c.Embedder) }

// Retiring reports whether the vectors of a generation are being removed.
func (c *Collection) Retiring() bool { return c.Retired.Space != 0 }

// Waiting returns a copy of a changing collection that looks as if the waiting generation served already. With
// the copy, code that embeds or searches the serving vectors works on the new vectors instead.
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

// Missing returns how many snippets the switch is waiting for: they have a serving vector, and the new model has
// neither embedded nor refused their texts. Snippets counted in Next.Late are excluded.
func (c *Collection) Missing() uint64 { return c.Embedded - c.Next.Paired - c.Next.Lost - c.Next.Late }

// NeedsConfirmation reports whether the switch must wait for a client's confirmation, because over 1 % of the embedded
// snippets would lose their vectors.
func (c *Collection) NeedsConfirmation() bool {
	return !c.Next.Confirmed && 100*c.Next.Lost > c.Embedded
}

// Identify reports whether a client's vector belongs to the waiting generation. Usually the model isn't changing, or
// the vector's dimension fits only one generation. If the dimension fits both, the name of the vector's model decides.
// If that name matches both models or neither, known is false and waiting is true, and the caller must choose.
func (c *Collection) Identify(dimension int, model string) (waiting, known bool) {
	fitsWaiting := c.Changing() && dimension == c.Next.Dimension
	if !fitsWaiting || dimension != c.Dimension {
		return fitsWaiting, true
	}
	isNew := namesModel(model, c.Next.Model)
	isOld := namesModel(model, c.Model)
	// If clients supplied the old vectors, the old model's name isn't recorded. Then assume that any name other than
	// the new model's means the old model.
	if c.Model == "" && c.Next.Model != "" {
		isOld = model != "" && !isNew
	}
	if isOld == isNew {
		return true, false
	}
	return isNew, true
}

// namesModel reports whether the model name that a client sent refers to the recorded model. The rule must never
// change, because every release must apply a log entry in the same way.
func namesModel(name, recorded string) bool {
	base := func(model string) string {
		model, _, _ = strings.Cut(model, "@") // drop the fingerprints that follow a local model's name
		model = model[strings.LastIndex(model, "/")+1:]
		return strings.TrimSuffix(model, ":latest")
	}
	return name != "" && recorded != "" && strings.EqualFold(base(name), base(recorded))
}

// CountsLag reports whether the counts of embedded snippets in documents and in the text index may be wrong for c. A
// snippet can store two vectors, and these counts cover only the first. That is the old model's vector until the
// retired generation has been removed.
func (c *Collection) CountsLag() bool { return c.Retiring() || c.IsWaiting() }

package write

import (
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// vectors are the vectors of one proposal, as the client sent them. Those of a
// cosine collection are scaled to unit length before they enter the log, because
// the state machine must not compute floats that it stores.
type vectors struct {
	slots []vectorSlot
	// changes are what a batch does to its collection between its vectors.
	changes []collectionChange
}

// vectorSlot is a vector of the request, with the field of the command that receives it.
type vectorSlot struct {
	raw    snippet.Vector
	packed bool // sent as bytes or base64, not as numbers
	dst    *[]byte
	metric *string // of the mutation
	// field and operation name the vector in an error.
	field     string
	operation *int
	changes   int // how many of vectors.changes come before it

	provenance
	// dropped is set if the vector is left out, for the collection's embedder to make it.
	dropped bool
}

// collectionChange is an operation of a batch on the collection itself.
type collectionChange struct {
	deleted bool
	metric  *string // nil: unchanged
	// inferred is set if the operation's dimension comes from the embedder, and not from the client.
	inferred *command.PutCollection
}

// last returns the vector that was added last.
func (v *vectors) last() *vectorSlot { return &v.slots[len(v.slots)-1] }

// infersDimension reports whether the Builder has taken a put's dimension from its embedder, because the client has
// sent none.
func (v *vectors) infersDimension(put *command.PutCollection) bool {
	return slices.ContainsFunc(v.changes, func(c collectionChange) bool { return c.inferred == put })
}

// prepare puts the vectors into the command. coll is nil if the collection doesn't exist yet; it then gets the default
// metric. With mayRefuse, a wrong dimension is an error here. Without, it is left to the state machine.
func (v *vectors) prepare(coll *snippet.Collection, mayRefuse bool) error {
	metric := snippet.Cosine
	var dimension int
	if coll != nil {
		metric = coll.Metric
		dimension = coll.Dimension
	}
	metrics := v.metricsFrom(metric)
	for _, slot := range v.slots {
		if slot.dropped {
			continue
		}
		got := slot.raw.Dimension()
		if dimension == 0 {
			// The first vector sets the collection's dimension. Bytes in another format than float32 would set a wrong
			// one, and every correct vector would be refused afterwards.
			if other := slot.raw.OtherFormat(); slot.packed && mayRefuse && other != "" {
				return &apierr.Error{
					Code:      wire.CodeInvalidVector,
					Field:     slot.field,
					Operation: slot.operation,
					Detail: fmt.Sprintf(
						"%s has %d numbers if it is read as float32, but looks like %s, and would set the "+
							"collection's dimension: send float32, little-endian; if it is right, create the "+
							"collection with its dimension first", slot.field, got, other),
				}
			}
			dimension = got
		}
		// After a batch has changed or deleted its collection, the stored dimension may not apply any more.
		isOfNewModel := coll != nil && coll.Changing() && got == coll.Next.Dimension
		if mayRefuse && slot.changes == 0 && got != dimension && !isOfNewModel {
			return &apierr.Error{
				Code:      wire.CodeDimensionMismatch,
				Field:     slot.field,
				Operation: slot.operation,
				Detail: fmt.Sprintf("%s has %d values, the collection's dimension is %d%s",
					slot.field, got, dimension, query.NewDimensionNote(coll)),
			}
		}
		*slot.metric = string(metrics[slot.changes])
		*slot.dst = slot.raw
		if metrics[slot.changes] == snippet.Cosine {
			*slot.dst = slot.raw.Normalize()
		}
	}
	return nil
}

// unidentified counts the vectors that could belong to either the old or the new model during a model change.
func (v *vectors) unidentified(coll *snippet.Collection) (n int) {
	if coll == nil || !coll.Changing() {
		return 0
	}
	for _, slot := range v.slots {
		if _, known := coll.Identify(slot.raw.Dimension(), slot.model); !known && !slot.dropped {
			n++
		}
	}
	return n
}

// metricsFrom returns the collection's metric before each change, and after the last.
func (v *vectors) metricsFrom(now snippet.Metric) []snippet.Metric {
	out := []snippet.Metric{now}
	for _, c := range v.changes {
		if c.deleted {
			now = snippet.Cosine // the default of a new collection
		} else if c.metric != nil {
			now = snippet.Metric(*c.metric)
		}
		out = append(out, now)
	}
	return out
}

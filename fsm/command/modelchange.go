package command

import "github.com/snipdb/snipdb/storage/snippet"

// CopyOfChange returns the step that gives another shard the generations of a collection. It is nil if the collection's
// model has never changed, so that shards below GenerationsLevel don't get it.
func CopyOfChange(c *snippet.Collection) *ModelChange {
	if c.Generation == 0 && !c.Changing() {
		return nil
	}
	return &ModelChange{
		Step:         ModelChange_COPY,
		Serving:      c.Generation,
		Generation:   c.Next.Generation,
		Embedder:     c.Next.Embedder,
		Model:        c.Next.Model,
		Dimension:    uint32(c.Next.Dimension),
		OldModelGone: c.Next.OldModelGone,
	}
}

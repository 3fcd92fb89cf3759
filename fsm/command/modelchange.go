package command

import "github.com/snipdb/snipdb/storage/snippet"

// CopyOfChange returns the COPY step that tells another shard a collection's serving and waiting generations. It
// returns nil if the collection's model has never changed and isn't changing, so that the step is never sent to a shard
// below GenerationsLevel.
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

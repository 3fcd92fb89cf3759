package storage

import "github.com/snipdb/snipdb/storage/snippet"

// This file converts generations to and from their stored records. A record is omitted if its generation doesn't exist,
// so it adds no bytes to the rows of a collection that isn't changing its model.

func nextRecord(c *snippet.Collection) *NextGenerationRecord {
	if !c.Changing() {
		return nil
	}
	n := &c.Next
	return &NextGenerationRecord{
		Space:        n.Space,
		Embedder:     n.Embedder,
		Model:        n.Model,
		Dimension:    uint32(n.Dimension),
		Generation:   n.Generation,
		Embedded:     n.Embedded,
		Refused:      n.Refused,
		Paired:       n.Paired,
		Lost:         n.Lost,
		Closings:     n.Closings,
		LateFrom:     n.LateFrom,
		Late:         n.Late,
		Confirmed:    n.Confirmed,
		OldModelGone: n.OldModelGone,
	}
}

func (r *NextGenerationRecord) decode() snippet.NextGeneration {
	if r == nil {
		return snippet.NextGeneration{}
	}
	return snippet.NextGeneration{
		Space:        r.Space,
		Embedder:     r.Embedder,
		Model:        r.Model,
		Dimension:    int(r.Dimension),
		Generation:   r.Generation,
		Embedded:     r.Embedded,
		Refused:      r.Refused,
		Paired:       r.Paired,
		Lost:         r.Lost,
		Closings:     r.Closings,
		LateFrom:     r.LateFrom,
		Late:         r.Late,
		Confirmed:    r.Confirmed,
		OldModelGone: r.OldModelGone,
	}
}

func retiredRecord(c *snippet.Collection) *RetiredGenerationRecord {
	if !c.Retiring() {
		return nil
	}
	r := &c.Retired
	return &RetiredGenerationRecord{Space: r.Space, Dimension: uint32(r.Dimension), Below: r.Below}
}

func (r *RetiredGenerationRecord) decode() snippet.RetiredGeneration {
	return snippet.RetiredGeneration{Space: r.GetSpace(), Dimension: int(r.GetDimension()), Below: r.GetBelow()}
}

func (s *SecondVector) record() *SecondVectorRecord {
	if s.Space == 0 {
		return nil
	}
	return &SecondVectorRecord{
		Space:      s.Space,
		Refused:    s.Refused,
		Model:      s.Model,
		ByEmbedder: s.ByEmbedder,
		Composed:   s.Composed,
		Digest:     s.Digest,
	}
}

func (r *SecondVectorRecord) decode() SecondVector {
	if r == nil {
		return SecondVector{}
	}
	return SecondVector{
		Space:      r.Space,
		Refused:    r.Refused,
		Model:      r.Model,
		ByEmbedder: r.ByEmbedder,
		Composed:   r.Composed,
		Digest:     r.Digest,
	}
}

package vector

import (
	"iter"
	"slices"
)

// Copier copies the rows of a changing set into new chunks, in an order that the caller chooses. It works in rounds,
// each of which copies the rows that were added since the round before. All chunks but the last are full, so the copied
// rows are numbered without gaps. A Copier needs no memory for each row.
type Copier struct {
	chunk  *Chunk
	emit   func(*Chunk) error
	rounds []copyRound
	rows   int
}

// copyRound identifies the rows of one round: those that are in spans, not before from, and visible in view.
type copyRound struct {
	view  *View
	spans iter.Seq[Span]
	from  Row
}

// newSpans yields the parts of the spans that no earlier round has covered.
func (r copyRound) newSpans(yield func(Span) bool) {
	for span := range r.spans {
		span.From = max(span.From, r.from)
		if span.From < span.To && !yield(span) {
			return
		}
	}
}

// NewCopier returns a Copier that calls emit for each chunk. The chunk is valid during the call.
func NewCopier(dimension int, emit func(*Chunk) error) *Copier {
	return &Copier{chunk: newChunk(ChunkRows, padded(dimension)), emit: emit}
}

// Len returns the number of copied rows.
func (c *Copier) Len() int { return c.rows }

// Next returns the first row of the source that no round has covered.
func (c *Copier) Next() Row {
	if len(c.rounds) == 0 {
		return 0
	}
	return c.lastView().end
}

func (c *Copier) lastView() *View { return c.rounds[len(c.rounds)-1].view }

// Copy runs one round. The spans must cover the rows of v from Next on, and be the same each time they are iterated.
// The error is ErrDamaged or emit's.
func (c *Copier) Copy(v *View, spans iter.Seq[Span]) error {
	round := copyRound{view: v, spans: spans, from: c.Next()}
	c.rounds = append(c.rounds, round)
	buffer := make(record, c.chunk.recordBytes())
	for span := range round.newSpans {
		from, first := v.at(span.From)
		n := int(span.To - span.From)
		from.readAhead(first, first+n, n)
		for i := range n {
			if !v.sees(span.From + Row(i)) {
				continue
			}
			if err := c.copyRow(from, first+i, buffer); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *Copier) copyRow(from *Chunk, i int, buffer record) error {
	data := buffer.data()
	if block := from.resident(); block != nil {
		data = from.rowIn(block, i)
	} else if !from.readRecord(i, buffer) {
		return ErrDamaged
	}
	c.chunk.append(from.numbers[i], from.states[i].owner, data.copyTo)
	c.rows++
	if c.chunk.Len() < ChunkRows {
		return nil
	}
	err := c.emit(c.chunk)
	c.chunk.used.Store(0)
	return err
}

// Finish emits the last chunk. It returns the rows of the copy whose vectors were deleted or replaced between their own
// round and the last round, in ascending order. The error is emit's.
func (c *Copier) Finish() (deleted []Row, err error) {
	last := c.lastView()
	for source, copied := range c.copiedRows {
		if !last.sees(source) {
			deleted = append(deleted, copied)
		}
	}
	if c.chunk.Len() > 0 {
		err = c.emit(c.chunk.trimmed())
	}
	return deleted, err
}

// copiedRows replays the rounds, and yields each copied row of the source with its row in the copy.
func (c *Copier) copiedRows(yield func(source, copied Row) bool) {
	var copied Row
	for _, round := range c.rounds {
		for span := range round.newSpans {
			for source := span.From; source < span.To; source++ {
				if !round.view.sees(source) {
					continue
				}
				if !yield(source, copied) {
					return
				}
				copied++
			}
		}
	}
}

// newRows returns, for each row of the source, its row in the copy or noRow.
func (c *Copier) newRows() []Row {
	rows := slices.Repeat([]Row{noRow}, int(c.Next()))
	for source, copied := range c.copiedRows {
		rows[source] = copied
	}
	return rows
}

package vector

import (
	"context"
	"slices"
)

// A Copier copies a set's rows in another order. The set's index can move to that copy without being encoded again,
// and without memory for a second index, because both indexes share their codes. The codes never change, so they refer
// to rows indirectly, through handles.

// handle is what a list entry or a flat code stores to identify its row.
type handle uint32

// rowMap translates between handles and rows. The zero value, which an index has until it moves, is the identity.
type rowMap struct {
	// moved has the row of each handle that existed at the last move, or noRow if its vector wasn't copied.
	moved []Row
	// appended is the first row that was added after that move. The later rows have consecutive handles.
	appended Row
}

// rowOf returns the row of a handle, or noRow.
func (m *rowMap) rowOf(h handle) Row {
	if int(h) < len(m.moved) {
		return m.moved[h]
	}
	return m.appended + Row(int(h)-len(m.moved))
}

// handleOf returns the handle of a row that was added after the last move.
func (m *rowMap) handleOf(row Row) handle { return handle(len(m.moved)) + handle(row-m.appended) }

// Encoded returns the number of vectors that have codes in the index, including the deleted ones.
func (x *Index) Encoded() int { return x.encoded }

// Move returns the index for a set that consists of a Copier's chunks. x must not be newer than the Copier's last
// round. Searches may go on using x. Both indexes append to the same lists, so x must not be extended while the result
// is in use. The error is ErrDamaged or ctx's.
func (x *Index) Move(ctx context.Context, copier *Copier) (*Index, error) {
	next, err := x.Extend(ctx, copier.lastView())
	if err != nil {
		return nil, err
	}
	next.end = Row(copier.Len())
	if x.kind == FlatOnly { // its codes find their rows by snippet number
		return next, nil
	}
	newRows := copier.newRows()
	moved := slices.Repeat([]Row{noRow}, int(x.handleOf(copier.Next())))
	for h := range handle(len(moved)) {
		if row := x.rowOf(h); row != noRow {
			moved[h] = newRows[row]
		}
	}
	next.rowMap = rowMap{moved: moved, appended: next.end}
	next.bytes += int64(len(memoryOf(moved)) - len(memoryOf(x.moved)))
	return next, nil
}

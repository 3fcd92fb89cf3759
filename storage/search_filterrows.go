package storage

import (
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"github.com/snipdb/snipdb/storage/search/filterindex"
	"github.com/snipdb/snipdb/storage/snippet"
)

// What the filter index gets of the database: all documents of a collection, and their snippet numbers.

// filterDB is a database as the filter index sees it.
type filterDB struct{ db *DB }

func (d filterDB) View() (filterindex.View, error) {
	// The lock waits for a commit that has told the filter index, but isn't in the database yet. A load would find that
	// commit neither in its view nor in its backlog.
	d.db.commits.Lock()
	v, err := d.db.View()
	d.db.commits.Unlock()
	if err != nil {
		return nil, err
	}
	s, err := v.begin()
	if err != nil {
		v.Close()
		return nil, err
	}
	return filterView{s}, nil
}

// filterView is a view as the filter index sees it.
type filterView struct{ session }

func (v filterView) Close() {
	v.end()
	v.v.Close()
}

func (v filterView) Index() uint64 { return v.v.position.Index }

func (v filterView) Documents(ctx context.Context, coll uint32, failed *error) iter.Seq[*snippet.Document] {
	return func(yield func(*snippet.Document) bool) {
		prefix := appendCollectionPrefix(nil, coll)
		record, d := &DocumentRecord{}, &snippet.Document{}
		for key, row := range v.rows(ctx, cfDocs, prefix, prefixEnd(prefix), scanPast, failed) {
			if err := record.decode(d, string(key[len(prefix):]), row); err != nil {
				*failed = err
				return
			}
			if !yield(d) {
				return
			}
		}
	}
}

func (v filterView) SnippetNumbers(ctx context.Context, coll uint32, failed *error) iter.Seq2[uint64, []uint64] {
	return func(yield func(uint64, []uint64) bool) {
		// The meta rows of a document are adjacent, and their keys end with its ordinal and the snippet's index.
		var ordinal uint64
		var numbers []uint64
		flush := func() bool {
			slices.Sort(numbers) // the rows are in the order of the snippets' indexes, not of their numbers
			return len(numbers) == 0 || yield(ordinal, numbers)
		}
		prefix := appendCollectionPrefix(nil, coll)
		for key, row := range v.rows(ctx, cfSnippetMeta, prefix, prefixEnd(prefix), scanPast, failed) {
			m, err := vectorsOf(row)
			if err == nil && len(key) < len(prefix)+12 {
				err = fmt.Errorf("storage: read a snippet: key %x: %w", key, ErrCorrupt)
			}
			if err != nil {
				*failed = err
				return
			}
			if next := binary.BigEndian.Uint64(key[len(key)-12:]); next != ordinal {
				if !flush() {
					return
				}
				ordinal = next
				numbers = numbers[:0]
			}
			numbers = append(numbers, m.Number)
		}
		flush()
	}
}

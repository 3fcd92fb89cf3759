package vectorcache

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"

	"github.com/snipdb/snipdb/storage/search/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// fileContents is a set that is being loaded from a spill file.
type fileContents struct {
	*ownedSet
	index *fileIndex
	mu    sync.Mutex // guards the owners
}

// openSpillFile opens a spill file, and returns the dimension of its vectors. The result's end field is the offset of
// the first chunk, and the caller advances it while reading.
func openSpillFile(path string) (_ spillFile, dimension int, err error) {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return spillFile{}, 0, err
	}
	head := make([]byte, fileHeaderBytes)
	if _, err := file.ReadAt(head, 0); err != nil || string(head[:len(fileMagic)]) != fileMagic {
		return spillFile{}, 0, errors.Join(err, errors.New("it is of another release"), file.Close())
	}
	dimension = int(binary.LittleEndian.Uint32(head[len(fileMagic):]))
	if dimension < 1 || dimension > snippet.MaxDimension {
		return spillFile{}, 0, errors.Join(fmt.Errorf("it has vectors of %d dimensions", dimension), file.Close())
	}
	return spillFile{vector.NewFile(file), int64(fileHeaderBytes)}, dimension, nil
}

// readSpillFile reads the chunk headers of a spill file, but not the quantized values. It stops at the first incomplete
// chunk, which a crash may have left.
func readSpillFile(path string) (*fileContents, error) {
	file, dimension, err := openSpillFile(path)
	if err != nil {
		return nil, err
	}
	s := &fileContents{ownedSet: newOwnedSet(dimension)}
	s.file = file
	var all [][]uint64
	for {
		digests, end, err := s.AddSpilled(s.file.File, s.file.end)
		if err != nil {
			break // the end of the file, or of its intact part
		}
		s.file.end = end
		all = append(all, digests)
	}
	s.index = newFileIndex(s.ownedSet, all)
	return s, nil
}

// errFileUseless means that reading all vectors from the database is quicker.
var errFileUseless = errors.New("vectorcache: most vectors are not in the file")

// match claims the rows whose vectors the database still has, and returns the vectors that are not in the file.
func (s *fileContents) match(c *Cache, v View, coll uint32) (missing []Key, err error) {
	scans, err := v.Digests(coll, nil)
	if err != nil {
		return nil, err
	}
	parts, err := inParallel(c.ctx, scans, func(ctx context.Context, scan Scan[uint64]) (missing []Key, err error) {
		var owner snippet.Owner // of the previous vector
		var rows *ownerRows
		var next vector.Row // the vectors of a document, and in a sorted file those of an owner, follow each other
		for key, sum := range scan(ctx, &err) {
			if rows == nil || key.Owner != owner {
				owner = key.Owner
				s.mu.Lock()
				rows = s.rowsOf(owner)
				s.mu.Unlock()
			}
			if row, found := s.index.find(key.Number, sum, next); found {
				chunk, i := row.Split()
				s.Chunks()[chunk].Claim(i, rows.number)
				next = row + 1
				continue
			}
			missing = append(missing, key)
			if len(missing) > s.Len() { // readWithFile would give up anyway, so don't collect more
				return nil, errFileUseless
			}
		}
		return missing, err
	})
	return slices.Concat(parts...), err
}

// groupByOwner adds each claimed row to its owner's spans, and returns the number of claimed rows.
func (s *fileContents) groupByOwner() (claimed int) {
	owners := make([]*ownerRows, len(s.owners))
	for _, rows := range s.of {
		owners[rows.number] = rows
	}
	for i, chunk := range s.Chunks() {
		for row := range chunk.Len() {
			if owner, ok := chunk.Owner(row); ok {
				s.addRow(owners[owner], vector.RowAt(i, row))
				claimed++
			}
		}
	}
	return claimed
}

// compact returns a set with only the claimed rows.
func (s *fileContents) compact(c *Cache, load *load) (*ownedSet, error) {
	live := newOwnedSet(s.dimension)
	buffer := vector.NewBuffer(s.dimension)
	for _, chunk := range s.Chunks() {
		if err := live.copyClaimed(chunk, buffer, s.owners); err != nil {
			return nil, err
		}
		if err := c.spill(live, load); err != nil {
			return nil, err
		}
	}
	live.Trim()
	return live, nil
}

// copyClaimed appends the claimed rows of another set's chunk. owners are that set's owners, by number. The error is
// errFileUseless if the chunk is damaged.
func (s *ownedSet) copyClaimed(chunk *vector.Chunk, buffer vector.Block, owners []snippet.Owner) error {
	block := chunk.Read(buffer)
	if block == nil {
		return errFileUseless
	}
	for row := range chunk.Len() {
		if owner, ok := chunk.Owner(row); ok {
			rows := s.rowsOf(owners[owner])
			s.addRow(rows, s.Copy(chunk, block, row, rows.number))
		}
	}
	return nil
}

// readWithFile loads a collection's vectors with the help of its file. The error is errFileUseless if the file is
// missing or doesn't help.
func (c *Cache) readWithFile(v View, load *load) (all *ownedSet, err error) {
	s, err := readSpillFile(c.spillPath(load.coll))
	if err != nil {
		return nil, errFileUseless // there is no file yet, or it can't be read
	}
	startedOver := isClosed(load.lender.offered)
	load.lender.offer(s.index)
	if !startedOver { // borrowers queue up only for the first offer
		c.awaitBorrowers(load.lender)
	}
	missing, err := s.match(c, v, load.coll)
	if err != nil {
		return nil, err
	}
	claimed := s.groupByOwner()
	if len(missing) >= claimed { // point reads of the missing vectors would be slower than a full scan
		return nil, errFileUseless
	}
	all = s.ownedSet
	// Without compaction, reloadIfNeeded would find the set wasteful, and load it from the same file again.
	if deleted := s.Len() - claimed; wasteful(deleted, s.Len()) || mostlyDeleted(deleted, s.Len()) {
		if all, err = s.compact(c, load); err != nil {
			return nil, err
		}
	}
	c.fromFile.Add(uint64(claimed))
	c.fromDatabase.Add(uint64(len(missing)))
	// The missing vectors are read in batches, so that a set that doesn't fit can spill each before the next.
	batch := max(writeBytes/int(vector.BytesPerVector(s.dimension))/minWriteRows, 1) * minWriteRows
	for some := range slices.Chunk(missing, batch) {
		parts, err := readMissing(c.ctx, v, load.coll, some)
		if err == nil {
			all, err = joined(append([]*ownedSet{all}, parts...))
		}
		if err == nil {
			err = c.spill(all, load)
		}
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// readMissing reads the vectors that a spill file lacks from the database, in parallel.
func readMissing(ctx context.Context, v View, coll uint32, missing []Key) ([]*ownedSet, error) {
	parts := slices.Collect(slices.Chunk(missing, minWriteRows))
	return inParallel(ctx, parts, func(ctx context.Context, list []Key) (*ownedSet, error) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		return readEach(v, coll, list)
	})
}

// readEach reads some vectors from the database, one by one.
func readEach(view View, coll uint32, list []Key) (*ownedSet, error) {
	set := newOwnedSet(0)
	for _, one := range list {
		v, err := view.Vector(coll, one)
		if err != nil {
			return nil, err
		}
		if v == nil {
			continue // the database is damaged, which its verification reports
		}
		if set, err = set.with(one, v); err != nil {
			return nil, err
		}
	}
	set.Trim()
	return set, nil
}

package vectorcache

import (
	"context"
	"maps"
	"slices"

	"github.com/snipdb/snipdb/storage/internal/vector"
	"github.com/snipdb/snipdb/storage/snippet"
)

// chunksPerPart is how many chunks one goroutine copies at a time.
const chunksPerPart = 16

// readOwnerWithFile loads one owner's vectors with the help of the collection's spill file. The returned set is
// resident, and doesn't depend on the file. The error is errFileUseless if the file is missing or damaged, or if
// reading the stored vectors is quicker.
func (c *Cache) readOwnerWithFile(ctx context.Context, v View, key setKey) (*ownedSet, error) {
	file, dimension, err := openSpillFile(c.spillPath(key.coll))
	if err != nil {
		return nil, errFileUseless
	}
	defer file.Close()
	wanted, err := ownerDigests(ctx, v, key)
	if err != nil {
		return nil, err
	}
	vectors := int64(len(wanted))
	chunks, err := claimRows(ctx, file, dimension, wanted)
	if err != nil {
		return nil, err
	}
	claimed := vectors - int64(len(wanted))
	if claimed <= vectors/2 { // point reads of the missing vectors would be slower than a scan
		return nil, errFileUseless
	}
	copied, err := inParallel(ctx, slices.Collect(slices.Chunk(chunks, chunksPerPart)),
		func(ctx context.Context, chunks []*vector.Chunk) (*ownedSet, error) {
			return copyOwner(ctx, chunks, dimension, key.owner)
		})
	if err != nil {
		return nil, err
	}

	var missing []Key
	for _, number := range slices.Sorted(maps.Keys(wanted)) {
		missing = append(missing, Key{Owner: key.owner, Number: number})
	}
	stored, err := readMissing(ctx, v, key.coll, missing)
	if err != nil {
		return nil, err
	}
	c.fromFile.Add(uint64(claimed))
	c.fromDatabase.Add(uint64(len(missing)))
	return joined(append(copied, stored...))
}

// ownerDigests returns the digests of an owner's stored vectors, by snippet number.
func ownerDigests(ctx context.Context, v View, key setKey) (map[uint64]uint64, error) {
	scans, err := v.Digests(key.coll, &key.owner)
	if err != nil {
		return nil, err
	}
	digests := map[uint64]uint64{}
	for _, scan := range scans {
		for at, digest := range scan(ctx, &err) {
			digests[at.Number] = digest
		}
		if err != nil {
			return nil, err
		}
	}
	return digests, nil
}

// claimRows looks for the wanted vectors in the headers of a spill file. It claims their rows for owner number 0,
// deletes them from wanted, and returns the chunks that have a claimed row.
//
// Chunks are read whole, which doesn't pay if the wanted rows are thinly spread among other owners' rows. The error is
// then errFileUseless. That limit also bounds the memory of the returned chunks.
func claimRows(ctx context.Context, file spillFile, dimension int, wanted map[uint64]uint64) ([]*vector.Chunk, error) {
	mostChunks := len(wanted) * storedReadCost / (vector.ChunkRows * rowCopyCost)
	var chunks []*vector.Chunk
	for len(wanted) > 0 && ctx.Err() == nil {
		// Each chunk gets a temporary set, so that the chunks of other owners don't stay in memory.
		set := vector.NewSet(dimension)
		digests, end, err := set.AddSpilled(file.File, file.end)
		if err != nil {
			break // the end of the file, or of its intact part
		}
		file.end = end
		chunk := set.Chunks()[0]
		before := len(wanted)
		for row, inFile := range digests {
			if stored, ok := wanted[chunk.Number(row)]; ok && stored == inFile {
				chunk.Claim(row, 0)
				delete(wanted, chunk.Number(row))
			}
		}
		if len(wanted) < before {
			chunks = append(chunks, chunk)
		}
		if len(chunks) > mostChunks {
			return nil, errFileUseless
		}
	}
	return chunks, ctx.Err()
}

// copyOwner returns a resident set with the rows that claimRows has claimed in some chunks.
func copyOwner(ctx context.Context, chunks []*vector.Chunk, dimension int, owner snippet.Owner) (*ownedSet, error) {
	set := newOwnedSet(dimension)
	buffer := vector.NewBuffer(dimension)
	for _, chunk := range chunks {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if err := set.copyClaimed(chunk, buffer, []snippet.Owner{owner}); err != nil {
			return nil, err
		}
	}
	set.Trim()
	return set, nil
}

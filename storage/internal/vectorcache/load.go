package vectorcache

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"

	"golang.org/x/sync/errgroup"

	"github.com/snipdb/snipdb/storage/snippet"
)

// splitBytes is the size from which a set is loaded by several goroutines, and Splits how often the stored vectors are
// halved for them.
const (
	splitBytes = 4 << 20
	Splits     = 5
)

// read reads vectors from a view. It makes the view between two commits, and all later ones add their vectors to
// vectorLoad.missed.
func (c *Cache) read(key ownerOf, load *vectorLoad) (*ownedVectors, uint64, error) {
	v, err := c.db.View()
	if err != nil {
		return nil, 0, err
	}
	defer v.Close()
	if key.all {
		if saved, err := c.readSaved(v, key.coll, load); !errors.Is(err, errNotSaved) {
			return saved, v.Index(), err
		}
	}
	all := newOwnedVectors(0)
	if load.apart {
		for next := new(Key); err == nil && next != nil; {
			if all, next, err = addVectors(c.ctx, all, v.VectorsFrom(key.coll, *next), saveBytes); err == nil {
				err = c.spill(all, key.coll, load)
			}
		}
	} else {
		var owner *snippet.Owner
		if !key.all {
			owner = &key.owner
		}
		var scans []Scan[snippet.Vector]
		var parts []*ownedVectors
		if scans, err = v.Vectors(key.coll, owner, load.bytes >= splitBytes); err == nil {
			parts, err = inParallel(c.ctx, scans, readVectors)
		}
		if err == nil {
			all, err = joined(parts)
		}
	}
	if err != nil {
		return nil, 0, err
	}
	c.fromDatabase.Add(uint64(all.Len()))
	return all, v.Index(), nil
}

// inParallel calls fn for each part of some work, on all processors.
func inParallel[Part, Result any](
	ctx context.Context, parts []Part, fn func(context.Context, Part) (Result, error),
) ([]Result, error) {
	results := make([]Result, len(parts))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(runtime.GOMAXPROCS(0))
	for i, part := range parts {
		group.Go(func() (err error) {
			results[i], err = fn(ctx, part)
			return err
		})
	}
	return results, group.Wait()
}

// joined returns the vectors of several sets, in order.
func joined(parts []*ownedVectors) (*ownedVectors, error) {
	all := parts[0]
	for _, part := range parts[1:] {
		switch {
		case part.Len() == 0:
		case all.Len() == 0:
			all = part
		case !all.Takes(part.dimension):
			return nil, errDimensions
		default:
			all.join(part)
		}
	}
	return all, nil
}

// errDimensions: the state machine sees to it that this can't be.
var errDimensions = fmt.Errorf("storage: a collection has vectors of several dimensions: %w", snippet.ErrCorrupt)

// with returns the set with one more vector. Only an empty set may get another dimension.
func (s *ownedVectors) with(at Key, v snippet.Vector) (*ownedVectors, error) {
	if s.Len() == 0 {
		s = newOwnedVectors(v.Dimension())
	}
	if v.Dimension() != s.dimension {
		return nil, errDimensions
	}
	s.add(at.Owner, at.Number, v)
	return s, nil
}

// readVectors reads the vectors of a scan.
func readVectors(ctx context.Context, scan Scan[snippet.Vector]) (*ownedVectors, error) {
	set, _, err := addVectors(ctx, newOwnedVectors(0), scan, math.MaxInt64)
	return set, err
}

// addVectors adds the vectors of a scan to a set, until that has grown by so many bytes. next is the key from which on
// they are missing, or nil.
func addVectors(ctx context.Context, set *ownedVectors, scan Scan[snippet.Vector], most int64) (
	_ *ownedVectors, next *Key, err error,
) {
	before := set.Bytes()
	for at, v := range scan(ctx, &err) {
		if set.Bytes()-before >= most {
			return set, new(at), nil
		}
		if set, err = set.with(at, v); err != nil {
			return nil, nil, err
		}
	}
	set.Trim()
	return set, nil, err
}

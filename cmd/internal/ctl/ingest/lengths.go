package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// guardLengths keeps an import that creates its collection from scaling vectors, unless a metric is named. The
// beginning of the source is checked before the collection is created, because a repetition would then no longer be
// refused. flags has the settings that Configure is going to write.
func (j *Job) guardLengths(ctx context.Context, flags wire.CollectionInput) error {
	if j.Metric != "" || j.Options.DropVectors {
		return nil
	}
	const withoutCreating = true
	_, ownersToken, err := j.collection(j.Options).settings(ctx, withoutCreating)
	if !remote.IsMissing(err) {
		return nil // the import meets any other error again
	}
	j.Options.UnitVectors = true
	if !j.canReadTwice() || !j.isFolder() && files.IsOneDocument(j.Name) {
		return nil
	}
	// If only the first write creates the collection, a file needs no separate scan, which would double its cost.
	j.readsAhead = !j.isFolder() && !ownersToken && flags == (wire.CollectionInput{})
	if j.readsAhead {
		return nil
	}
	o := j.Options
	o.Previous = needsNoScan(nil)
	source, err := j.Open(o)
	if err != nil {
		return err
	}
	next, stop := iter.Pull(source.Items)
	defer stop()
	_, err = j.readBeginning(ctx, next)
	return err
}

// readBeginning returns the first items, up to maxHeldBytes. It fails if one has a vector that would be scaled.
func (j *Job) readBeginning(ctx context.Context, next func() (files.Item, bool)) (items []files.Item, err error) {
	for size := 0; size <= maxHeldBytes; {
		item, ok := next()
		switch {
		case ctx.Err() != nil:
			return nil, fmt.Errorf("interrupted: %w", context.Cause(ctx))
		case !ok:
			return items, nil
		case errors.Is(item.Err, files.ErrNoMetric):
			return nil, fmt.Errorf("%s: %w", cmp.Or(item.File, j.Name), item.Err)
		}
		items = append(items, item)
		size += item.Size()
	}
	return items, nil
}

// openToWrite is Open for the reading whose items are written. It makes the check that guardLengths has left to it.
func (j *Job) openToWrite(ctx context.Context, o files.Options) (files.Source, error) {
	source, err := j.Open(o)
	if err != nil || !j.readsAhead {
		return source, err
	}
	next, stop := iter.Pull(source.Items)
	ahead, err := j.readBeginning(ctx, next)
	if err != nil {
		stop()
		return files.Source{}, fmt.Errorf("nothing is imported: %w", err)
	}
	j.readsAhead = false
	shareRead, count := source.Share, float64(max(len(ahead), 1))
	source.Share = func(items int) float64 { return shareRead(items) * min(1, float64(items)/count) }
	source.Items = func(yield func(files.Item) bool) {
		defer stop()
		for _, item := range ahead {
			if !yield(item) {
				return
			}
		}
		ahead = nil // frees the items while the rest of a large file is read
		for item, ok := next(); ok && yield(item); {
			item, ok = next()
		}
	}
	return source, nil
}

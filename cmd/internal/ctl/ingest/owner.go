package ingest

import (
	"context"
	"errors"
	"fmt"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// This file has what --force-owner needs besides importer.Options.ForceOwner.

// isOffLimits reports whether --force-owner forbids the import to replace or delete a stored document.
func isOffLimits(o *importer.Options, doc *wire.Document) bool {
	return o.ForceOwner && !remote.SameOwner(doc.Owner, o.Owner)
}

// checkCollisions reads the source ahead, and refuses it if --force-owner would give two documents the same id.
// Otherwise a colleague's document could replace the owner's own before the second one fails.
func (j *Job) checkCollisions(ctx context.Context, o importer.Options) error {
	if !o.ForceOwner || !j.canReadTwice() {
		return nil
	}
	o.Previous = skipWholeFiles{}
	source, err := j.Open(o)
	if err != nil {
		return err
	}
	for item := range source.Items {
		if ctx.Err() != nil {
			return fmt.Errorf("interrupted: %w", context.Cause(ctx))
		}
		if errors.Is(item.Err, importer.ErrIDCollision) {
			return fmt.Errorf("nothing is imported: %s: %w", item.File, item.Err)
		}
	}
	return nil
}

// skipWholeFiles is an importer.Previous that skips the files which are one document each. Only those have a hash.
type skipWholeFiles struct{}

func (skipWholeFiles) FileOf(string) string { return "" }

func (skipWholeFiles) Unchanged(_ string, hash func() string) ([]string, bool) {
	return nil, hash() != ""
}

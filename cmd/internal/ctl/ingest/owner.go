package ingest

import (
	"context"
	"errors"
	"fmt"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// This file has the checks for --force-owner. Package importer sets the owner: see importer.Options.ForceOwner.

// isOffLimits reports whether --force-owner forbids the import to replace or delete a stored document.
func isOffLimits(o *importer.Options, doc *wire.Document) bool {
	return o.ForceOwner && !remote.SameOwner(doc.Owner, o.Owner)
}

// checkCollisions scans the source before the import, and returns an error if --force-owner would give two documents
// the same id. The import itself would fail only at the second document. By then the first, which may come from another
// owner, could have replaced the owner's own document.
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

// skipWholeFiles is an importer.Previous that skips each file that becomes a single document. It recognizes such a file
// by its hash, which other files lack.
type skipWholeFiles struct{}

func (skipWholeFiles) FileOf(string) string { return "" }

func (skipWholeFiles) Unchanged(_ string, hash func() string) ([]string, bool) {
	return nil, hash() != ""
}

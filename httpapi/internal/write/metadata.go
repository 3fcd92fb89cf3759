package write

import (
	"context"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/storage/snippet"
)

// levelWait is how long a write waits for the other shards to report their format levels.
const levelWait = time.Second

// CanonicalMetadata is snippet.CanonicalMetadata for what a client has sent. It checks the size first, because parsing
// takes many times as much memory.
func CanonicalMetadata(field string, raw []byte) ([]byte, error) {
	if len(raw) > snippet.MaxRawMetadataBytes {
		return nil, apierr.Field(field, "may have at most %d bytes, it has %d", snippet.MaxMetadataBytes, len(raw))
	}
	return snippet.CanonicalMetadata(field, raw)
}

// CanonicalPointIndexes is CanonicalMetadata for a patch of a collection's point indexes, which have a lower limit.
func CanonicalPointIndexes(field string, raw []byte) ([]byte, error) {
	const maxRawBytes = 16 * snippet.MaxPointIndexesBytes // with room for escapes and indentation
	if len(raw) <= maxRawBytes {
		patch, err := snippet.CanonicalMetadata(field, raw)
		if len(patch) <= snippet.MaxPointIndexesBytes {
			return patch, err
		}
	}
	return nil, apierr.Field(field, "may have at most %d bytes", snippet.MaxPointIndexesBytes)
}

// CheckMetadataLevel refuses metadata above snippet.OldMetadataBytes until all shards can store it. The
// refusal is about the field, because clients would retry command.ErrLevel until their deadline, and an upgrade may
// take days.
func (o *Operation) CheckMetadataLevel(ctx context.Context, field string, metadata []byte) error {
	if len(metadata) <= snippet.OldMetadataBytes || o.w.storesLargeMetadata(ctx) {
		return nil
	}
	// This node may only be behind, so it catches up before it refuses.
	ctx, cancel := context.WithTimeout(ctx, o.w.opts.MaxTimeout) // the context of an import has no deadline
	defer cancel()
	v, err := o.w.node.View(ctx, contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return &contract.NotAppliedError{Cause: err}
	}
	v.Close()
	if o.w.storesLargeMetadata(ctx) {
		return nil
	}
	return apierr.Field(field, "has %d bytes; more than %d %s",
		len(metadata), snippet.OldMetadataBytes, apierr.NeedsUpgrade)
}

// storesLargeMetadata reports whether all shards are known to have reached command.LargeMetadataLevel.
func (w *Writer) storesLargeMetadata(ctx context.Context) bool {
	if w.opts.BelowLevel(command.LargeMetadataLevel) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, levelWait)
	defer cancel()
	return w.opts.RequireLevel(ctx, command.LargeMetadataLevel) == nil
}

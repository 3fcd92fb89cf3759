package backup

import (
	"cmp"
	"context"
	"slices"
)

// Confirming returns the same store, but an object counts as absent only if two listings lack it. It is for pruning and
// restoring, where one well-formed but wrong listing would lose data. Other work needn't pay for the second request.
func (s *Store) Confirming() *Store {
	confirming := *s
	confirming.bucket = listedTwice{s.bucket}
	return &confirming
}

// listedTwice is a bucket whose list is the union of two listings.
type listedTwice struct{ bucket }

func (b listedTwice) list(ctx context.Context, prefix string) ([]object, error) {
	first, err := b.bucket.list(ctx, prefix)
	if err != nil || prefix == dataPrefix { // a data file that isn't listed only stays longer
		return first, err
	}
	second, err := b.bucket.list(ctx, prefix)
	if err != nil {
		return nil, err
	}
	all := append(first, second...)
	slices.SortFunc(all, func(a, b object) int { return cmp.Compare(a.key, b.key) })
	return slices.CompactFunc(all, func(a, b object) bool { return a.key == b.key }), nil
}

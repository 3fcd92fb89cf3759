package textindex

import (
	"context"
	"encoding/binary"
	"fmt"

	"github.com/snipdb/snipdb/storage/snippet"
)

// eachTombstone calls fn for the stored tombstones with numbers in [from, to).
func (x *Index) eachTombstone(r Reader, from, to uint64, fn func(number, position uint64)) error {
	lo, hi := x.tombstoneKey(nil, from), x.tombstoneKey(nil, to)
	var err error
	for key, row := range r.All(context.Background(), lo, hi, &err) {
		if len(row) != 8 {
			return fmt.Errorf("textindex: read a tombstone: %d bytes: %w", len(row), snippet.ErrCorrupt)
		}
		fn(binary.BigEndian.Uint64(key[len(key)-8:]), binary.BigEndian.Uint64(row))
	}
	return err
}

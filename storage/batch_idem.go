package storage

import (
	"bytes"
	"encoding/binary"
	"fmt"
)

// Idempotency is stored as one row per key, a queue of the same keys ordered by expiry,
// and their number. All three change in the same batch. A queue row ends with a digest
// of the key's row, so the state hash covers that row too, and expiring it needs no read.

// queueValue is the length of a queue row's value: hash of the key and digest.
const queueValue = 32 + 8

// idemHeader is the length of the header of an idempotency row: expiry, index and
// sequence number, which are the row's place in the queue. The caller's bytes follow.
const idemHeader = 8 + 8 + 4

// idemState is what is known about the queue without reading it. The database passes it
// from the last commit to the next batch, because reading the queue from its beginning
// would pass the tombstones of every row that ever expired.
type idemState struct {
	known bool
	count uint64
	// oldest is the first expiry in the queue, and from is its key or one before it.
	// Both are undefined while count is 0. from is never changed in place.
	oldest int64
	from   []byte
}

// Idempotency returns the row of a key, or nil. It returns rows past their expiry too:
// only ExpireIdempotency decides, by the replicated clock.
func (b *Batch) Idempotency(keyHash [32]byte) ([]byte, error) { return readIdempotency(b, keyHash) }

func readIdempotency(r reader, keyHash [32]byte) ([]byte, error) {
	v, err := r.get(cfIdempotency, appendIdempotencyKey(r.key(), keyHash))
	if err != nil || v == nil {
		return nil, err
	}
	if len(v) < idemHeader {
		return nil, fmt.Errorf("storage: read idempotency row: %d bytes: %w", len(v), ErrCorrupt)
	}
	return append([]byte{}, v[idemHeader:]...), nil
}

// PutIdempotency writes or replaces the row of a key. index and seq, the command's
// number in the log entry, make its place in the queue unique.
func (b *Batch) PutIdempotency(keyHash [32]byte, expiresMs int64, index uint64, seq uint32, row []byte) error {
	if err := b.loadIdempotency(); err != nil {
		return err
	}
	old, err := b.get(cfIdempotency, appendIdempotencyKey(b.key(), keyHash))
	if err != nil {
		return err
	}
	if old != nil {
		if len(old) < idemHeader {
			return fmt.Errorf("storage: read idempotency row: %d bytes: %w", len(old), ErrCorrupt)
		}
		value := binary.BigEndian.AppendUint64(keyHash[:], b.accounts.idemDigest(keyHash[:], old))
		b.deleteKnown(cfIdempotency, appendQueueKey(b.key(), int64(binary.BigEndian.Uint64(old)),
			binary.BigEndian.Uint64(old[8:]), binary.BigEndian.Uint32(old[16:])), string(value))
	} else {
		b.idem.count++
		b.putCounter(cfIdempotency, keyIdempotencyCount, b.idem.count)
	}
	v := binary.BigEndian.AppendUint64(b.rowBuf[:0], uint64(expiresMs))
	v = binary.BigEndian.AppendUint64(v, index)
	v = append(binary.BigEndian.AppendUint32(v, seq), row...)
	b.rowBuf = v
	digest := b.accounts.idemDigest(keyHash[:], v)
	b.put(cfIdempotency, appendIdempotencyKey(b.key(), keyHash), v)
	queueKey := appendQueueKey(nil, expiresMs, index, seq)
	putNew(b, cfIdempotency, queueKey, binary.BigEndian.AppendUint64(keyHash[:], digest))
	if b.idem.count == 1 || bytes.Compare(queueKey, b.idem.from) < 0 {
		b.idem.oldest, b.idem.from = expiresMs, queueKey
	}
	return b.usable()
}

// loadIdempotency reads the number of rows and the oldest one.
func (b *Batch) loadIdempotency() error {
	if err := b.usable(); err != nil || b.idem.known {
		return err
	}
	count, err := b.counter(cfIdempotency, "number of idempotency rows", keyIdempotencyCount)
	if err != nil {
		return err
	}
	state := idemState{known: true, count: count}
	err = b.scanQueue([]byte{idemQueue}, func(expiresMs int64, key, _ []byte) bool {
		state.oldest, state.from = expiresMs, bytes.Clone(key)
		return false
	})
	if err == nil {
		b.idem = state
	}
	return err
}

// scanQueue calls fn for the rows of the queue from a key on, oldest first,
// until fn returns false.
func (b *Batch) scanQueue(from []byte, fn func(expiresMs int64, key, value []byte) bool) error {
	return b.scanMerged(cfIdempotency, from, []byte{idemQueue + 1}, func(key, value []byte) (bool, error) {
		if len(key) != 1+idemHeader || len(value) != queueValue {
			return false, fmt.Errorf("storage: read idempotency queue: key %x: %w", key, ErrCorrupt)
		}
		expires, _, _ := parseQueueKey(key)
		return fn(expires, key, value), nil
	})
}

// ExpireIdempotency deletes the rows that expired by nowMs, and the oldest of those
// above maxRows, but not more than atMost. It returns how many it deleted. Most calls
// read nothing, because the batch knows when the first row expires.
func (b *Batch) ExpireIdempotency(nowMs int64, maxRows int64, atMost int) (int, error) {
	if err := b.loadIdempotency(); err != nil {
		return 0, err
	}
	over := int64(b.idem.count) - max(maxRows, 0)
	if atMost <= 0 || b.idem.count == 0 || (over <= 0 && b.idem.oldest > nowMs) {
		return 0, nil
	}
	type queueEntry struct {
		queue, row []byte
		value      string
	}
	var expired []queueEntry
	after := idemState{known: true, count: b.idem.count}
	err := b.scanQueue(b.idem.from, func(expiresMs int64, key, value []byte) bool {
		if len(expired) == atMost || (expiresMs > nowMs && int64(len(expired)) >= over) {
			after.oldest, after.from = expiresMs, bytes.Clone(key)
			return false
		}
		expired = append(expired,
			queueEntry{queue: bytes.Clone(key), row: append([]byte{idemRow}, value[:32]...), value: string(value)})
		return true
	})
	if err != nil {
		return 0, err
	}
	for _, p := range expired {
		b.deleteKnown(cfIdempotency, p.queue, p.value)
		b.delete(cfIdempotency, p.row)
	}
	after.count -= uint64(len(expired))
	if (after.from == nil) != (after.count == 0) {
		return 0, fmt.Errorf("storage: expire idempotency rows: the queue does not hold the %d rows that are left: %w",
			after.count, ErrCorrupt)
	}
	b.idem = after
	if len(expired) > 0 {
		b.putCounter(cfIdempotency, keyIdempotencyCount, after.count)
	}
	return len(expired), b.usable()
}

// ReplaceIdempotency replaces the row of a key, which keeps its expiry and its place in the queue. The row must exist.
func (b *Batch) ReplaceIdempotency(keyHash [32]byte, row []byte) error {
	old, err := b.get(cfIdempotency, appendIdempotencyKey(b.key(), keyHash))
	if err != nil {
		return err
	}
	if len(old) < idemHeader {
		return fmt.Errorf("storage: replace idempotency row: %d bytes: %w", len(old), ErrCorrupt)
	}
	return b.PutIdempotency(keyHash, int64(binary.BigEndian.Uint64(old)), binary.BigEndian.Uint64(old[8:]),
		binary.BigEndian.Uint32(old[16:]), row)
}

package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/search/textindex"
	"github.com/snipdb/snipdb/storage/snippet"
)

// VerifyOptions are for View.Verify.
type VerifyOptions struct {
	// BytesPerSecond limits the rate of reading; 0 means no limit.
	BytesPerSecond int64
	// Progress, if not nil, is called now and then with what has been read.
	Progress func(rows, bytes int64)
}

// Verification is what a full scan of a state found.
type Verification struct {
	Position Position
	// Stored is the state hash that was kept, and Computed the one of the rows.
	Stored, Computed snippet.Sum
	Rows, Bytes      int64
	// Problems describes what is wrong, up to maxProblems; empty if the state is intact.
	Problems []string
}

// maxProblems limits the list of problems.
const maxProblems = 20

// OK reports whether the state is intact.
func (r *Verification) OK() bool { return len(r.Problems) == 0 }

// Verify reads every row of the view's state, computes the state hash and all sums and
// digests again, and compares them with the stored ones (invariant S7). It finds what the
// kept hash can't show: rows that changed on disk, and mistakes in keeping the hash. An
// error means that the scan was incomplete.
//
// It doesn't fill the block cache, except with the documents of owners that have usage rows. The view keeps old data
// on disk until the end.
func (v *View) Verify(ctx context.Context, o VerifyOptions) (*Verification, error) {
	s, err := v.begin()
	if err != nil {
		return nil, err
	}
	defer s.end()
	r := &verifier{session: s, ctx: ctx, o: o, started: time.Now(), colls: map[uint32]*verifiedCollection{}}
	r.out.Position = v.Position()
	for _, check := range []func() error{r.meta, r.idempotency, r.documents, r.listing, r.snippets, r.usage, r.words} {
		if err := check(); err != nil {
			return nil, err
		}
	}
	r.compareSums()
	r.compareFeeds()
	return &r.out, nil
}

type verifier struct {
	session
	hasher
	ctx     context.Context // a verifier lives for one call
	o       VerifyOptions
	started time.Time
	out     Verification
	colls   map[uint32]*verifiedCollection
	list    []snippet.Collection
}

// verifiedCollection has the sums of one collection.
type verifiedCollection struct {
	stored, computed snippet.Sum
	// metas is the sum of the snippets' meta rows, and listed the one that the documents
	// have.
	metas, listed snippet.Sum
	feed          verifiedFeed
}

func (r *verifier) collection(id uint32) *verifiedCollection {
	c := r.colls[id]
	if c == nil {
		c = &verifiedCollection{}
		r.colls[id] = c
	}
	return c
}

func (r *verifier) problem(format string, args ...any) {
	if len(r.out.Problems) < maxProblems {
		r.out.Problems = append(r.out.Problems, fmt.Sprintf(format, args...))
	}
}

// row counts one row, and waits if the rate is above the limit.
func (r *verifier) row(bytes int) error {
	r.out.Rows++
	r.out.Bytes += int64(bytes)
	if r.out.Rows%checkEvery != 0 {
		return nil
	}
	if r.o.Progress != nil {
		r.o.Progress(r.out.Rows, r.out.Bytes)
	}
	if r.o.BytesPerSecond > 0 {
		seconds := float64(r.out.Bytes) / float64(r.o.BytesPerSecond)
		select {
		case <-time.After(time.Until(r.started.Add(time.Duration(seconds * float64(time.Second))))):
		case <-r.ctx.Done():
		}
	}
	if err := r.ctx.Err(); err != nil {
		return fmt.Errorf("storage: verify: stopped after %d rows: %w", r.out.Rows, err)
	}
	return nil
}

// each calls fn for the rows of a family.
func (r *verifier) each(cf int, fn func(key, value []byte) error) error {
	var err error
	for key, value := range r.rows(r.ctx, cf, nil, nil, scanPast, &err) {
		if err := r.row(len(key) + len(value)); err != nil {
			return err
		}
		if err := fn(key, value); err != nil {
			return err
		}
	}
	return err
}

// count adds a row to the sums.
func (r *verifier) count(cf int, key, value []byte) snippet.Sum {
	sum := rowSum(&r.hasher, cf, key, value)
	r.out.Computed = r.out.Computed.Add(sum)
	if ofCollection(cf) && len(key) >= 4 {
		c := r.collection(binary.BigEndian.Uint32(key))
		c.computed = c.computed.Add(sum)
	}
	return sum
}

func (r *verifier) meta() error {
	return r.each(cfMeta, func(key, value []byte) error {
		switch {
		case bytes.Equal(key, keyHash):
			sum, err := snippet.ParseSum(value)
			if err != nil {
				r.problem("the row of the state hash: %v", err)
			}
			r.out.Stored = sum
		case len(key) == 5 && key[0] == metaHash:
			sum, err := snippet.ParseSum(value)
			if err != nil {
				r.problem("the row of a collection's sum: %v", err)
			}
			r.collection(binary.BigEndian.Uint32(key[1:])).stored = sum
		case !uncounted(cfMeta, key):
			r.count(cfMeta, key, value)
			if len(key) > 0 && key[0] == metaCollection {
				c, err := decodeCollection(string(key[1:]), value)
				if err != nil {
					r.problem("collection %q: %v", key[1:], err)
					return nil
				}
				r.list = append(r.list, *c)
			}
		}
		return nil
	})
}

// idempotency compares the rows of the keys with their digests in the queue. It compares
// sums, because the two have different orders.
func (r *verifier) idempotency() error {
	var rows, queued uint64
	var digests, expected uint64
	err := r.each(cfIdempotency, func(key, value []byte) error {
		switch {
		case len(key) == 33 && key[0] == idemRow:
			rows++
			digests += r.idemDigest(key[1:], value)
			return nil
		case len(key) > 0 && key[0] == idemQueue && len(value) == queueValue:
			queued++
			expected += binary.BigEndian.Uint64(value[32:])
		}
		r.count(cfIdempotency, key, value)
		return nil
	})
	if err == nil && (rows != queued || digests != expected) {
		r.problem("the %d idempotency rows are not those of which the queue has %d digests", rows, queued)
	}
	return err
}

func (r *verifier) documents() error {
	return r.each(cfDocs, func(key, value []byte) error {
		r.count(cfDocs, key, value)
		if len(key) <= 4 {
			r.problem("a document's key %x is too short", key)
			return nil
		}
		d, err := decodeDocument(string(key[4:]), value)
		if err != nil {
			r.problem("document %s: %v", snippet.QuoteDocument(string(key[4:])), err)
			return nil
		}
		c := r.collection(binary.BigEndian.Uint32(key))
		c.listed = c.listed.Add(d.SnippetsSum)
		r.feedDocument(binary.BigEndian.Uint32(key), d)
		return nil
	})
}

func (r *verifier) listing() error {
	return r.each(cfListing, func(key, value []byte) error {
		r.feedRow(key, value, r.count(cfListing, key, value))
		return nil
	})
}

// words compares the text index of each collection with the texts. A damaged index is rebuilt,
// unless the database is read-only.
func (r *verifier) words() error {
	for i := range r.list {
		c := &r.list[i]
		err := textindex.Verify(r.ctx, wordsView{wordsReader{r.session}}, c, r.row)
		if err == nil {
			continue
		}
		if !errors.Is(err, ErrCorrupt) {
			return err
		}
		next := "the next deep check of the running node will rebuild it"
		if w := r.v.db.words; w != nil {
			w.MarkDamaged(c.ID)
			next = "it is being rebuilt"
		}
		r.problem("collection %q: the text index is damaged, %s: %v", c.Name, next, err)
	}
	return nil
}

// past reads a row without filling the block cache.
func (r *verifier) past(cf int, key []byte) ([]byte, error) {
	value, err := r.v.db.rocks.GetPast(cf, r.v.snap, key, r.scratch.value)
	if err != nil {
		return nil, fmt.Errorf("storage: read %s: %w", rocks.FamilyName(cf), err)
	}
	return value, nil
}

func (r *verifier) compareSums() {
	if r.out.Stored != r.out.Computed {
		r.problem("the rows have the hash %s, the state hash is %s", r.out.Computed, r.out.Stored)
	}
	for id, c := range r.colls {
		if c.stored != c.computed {
			r.problem("collection %d: the rows have the sum %s, stored is %s", id, c.computed, c.stored)
		}
		if c.metas != c.listed {
			r.problem("collection %d: the snippets have the sum %s, the documents say %s", id, c.metas, c.listed)
		}
	}
}

package text

import (
	"math/bits"
	"sync/atomic"
)

// Tombstones records the deleted snippets that posting lists may still contain. Each tombstone has the position (the
// Raft index) of the deletion, so that searches of an older state still find the snippet. One goroutine at a time
// changes it, while others read.
type Tombstones struct {
	pages atomic.Pointer[[]atomic.Pointer[tombstonePage]]
	// newest is the highest log position of any tombstone. It is a pointer because a copy made by Without shares pages
	// with its original, and so must share this value too.
	newest *atomic.Uint64
}

// tombstonePage covers 1,024 consecutive numbers. since has the position of each tombstone, or 0, and bits is a bitmap
// of the numbers that have a tombstone.
type tombstonePage struct {
	since [tombstonePageLen]atomic.Uint64
	bits  [tombstonePageLen / 64]atomic.Uint64
}

const tombstonePageLen = 1024

// NewTombstones returns an empty set of tombstones.
func NewTombstones() *Tombstones {
	r := &Tombstones{newest: new(atomic.Uint64)}
	r.pages.Store(new([]atomic.Pointer[tombstonePage]))
	return r
}

// Mark records that a snippet was deleted at a position, which must not be 0.
func (r *Tombstones) Mark(number, position uint64) {
	r.newest.Store(max(r.newest.Load(), position)) // update newest before a reader can see the tombstone's bit
	r.page(number).mark(number%tombstonePageLen, position)
}

func (p *tombstonePage) mark(at, position uint64) {
	p.since[at].Store(position) // first, because a reader that sees the bit goes on to read the position
	p.bits[at/64].Or(1 << (at % 64))
}

// page returns the page of a number, and creates it if necessary.
func (r *Tombstones) page(number uint64) *tombstonePage {
	pages := *r.pages.Load()
	at := int(number / tombstonePageLen)
	if at >= len(pages) {
		more := make([]atomic.Pointer[tombstonePage], max(at+1, 2*len(pages)))
		for i := range pages {
			more[i].Store(pages[i].Load())
		}
		pages = more
		r.pages.Store(&pages)
	}
	page := pages[at].Load()
	if page == nil {
		page = new(tombstonePage)
		pages[at].Store(page)
	}
	return page
}

// Has reports whether a snippet is deleted in the state at a position.
func (r *Tombstones) Has(number, position uint64) bool {
	page := r.existingPage(number)
	at := number % tombstonePageLen
	return page != nil && page.bits[at/64].Load()>>(at%64)&1 == 1 && page.since[at].Load() <= position
}

// existingPage returns the page of a number, or nil if no number of that page has a tombstone.
func (r *Tombstones) existingPage(number uint64) *tombstonePage {
	pages := *r.pages.Load()
	if i := number / tombstonePageLen; i < uint64(len(pages)) {
		return pages[i].Load()
	}
	return nil
}

// mayHave reports whether there may be a tombstone in [from, to).
func (r *Tombstones) mayHave(from, to uint64) bool {
	pages := *r.pages.Load()
	for i := from / tombstonePageLen; i < uint64(len(pages)) && i*tombstonePageLen < to; i++ {
		if pages[i].Load() != nil {
			return true
		}
	}
	return false
}

// countAmong returns how many snippets of a bitmap are deleted at a position. base is the first number of the bitmap's
// block.
func (r *Tombstones) countAmong(base uint64, snippets *blockBitmap, position uint64) (n int) {
	for offset := uint64(0); offset < blockSize; offset += tombstonePageLen {
		page := r.existingPage(base + offset)
		if page == nil {
			continue
		}
		for i := range page.bits {
			deleted := page.bits[i].Load() & snippets[offset/64+uint64(i)]
			// If no tombstone is newer than the position, the bits alone give the count. newest is loaded after the
			// bits, so it covers them.
			if r.newest.Load() <= position {
				n += bits.OnesCount64(deleted)
				continue
			}
			for ; deleted != 0; deleted &= deleted - 1 {
				if page.since[64*i+bits.TrailingZeros64(deleted)].Load() <= position {
					n++
				}
			}
		}
	}
	return n
}

// countAmongSparse is countAmong for the postings of a block that has no bitmap.
func (r *Tombstones) countAmongSparse(base uint64, postings []packed, position uint64) (n int) {
	// First count all tombstones, whatever their positions. Summing the bits avoids a mispredicted branch and a cache
	// miss for each deleted snippet.
	for _, p := range postings {
		if page := r.existingPage(base + uint64(p.at)); page != nil {
			at := p.at % tombstonePageLen
			n += int(page.bits[at/64].Load() >> (at % 64) & 1)
		}
	}
	// newest is loaded after the bits, so no tombstone that was counted is newer than it.
	if n == 0 || r.newest.Load() <= position {
		return n
	}
	// Some of these snippets may have been deleted after the position.
	n = 0
	for _, p := range postings {
		if r.Has(base+uint64(p.at), position) {
			n++
		}
	}
	return n
}

// Without returns a copy of r that lacks the tombstones for the numbers in [from, to) that were set at or before
// position. r is unchanged. The copy shares its unaffected pages with r, so a later Mark on the copy may show in r, and
// the two must not be changed concurrently.
func (r *Tombstones) Without(from, to, position uint64) *Tombstones {
	old := *r.pages.Load()
	pages := make([]atomic.Pointer[tombstonePage], len(old))
	for i := range old {
		page := old[i].Load()
		first := uint64(i) * tombstonePageLen
		if page != nil && first < to && first+tombstonePageLen > from {
			page = page.without(first, from, to, position)
		}
		pages[i].Store(page)
	}
	next := &Tombstones{newest: r.newest}
	next.pages.Store(&pages)
	return next
}

// without is Tombstones.Without for the page that begins at the number first. It returns nil if no tombstone is left.
func (p *tombstonePage) without(first, from, to, position uint64) *tombstonePage {
	var left *tombstonePage
	for i := range p.since {
		number := first + uint64(i)
		since := p.since[i].Load()
		dropped := number >= from && number < to && since <= position
		if since == 0 || dropped {
			continue
		}
		if left == nil {
			left = new(tombstonePage)
		}
		left.mark(uint64(i), since)
	}
	return left
}

// Count returns the number of tombstones in [from, to).
func (r *Tombstones) Count(from, to uint64) (n uint64) {
	pages := *r.pages.Load()
	for i := from / tombstonePageLen; i < uint64(len(pages)) && i*tombstonePageLen < to; i++ {
		page := pages[i].Load()
		if page == nil {
			continue
		}
		for j := range page.bits {
			first := i*tombstonePageLen + 64*uint64(j)
			inRange := bitsBelow(to, first) &^ bitsBelow(from, first)
			n += uint64(bits.OnesCount64(page.bits[j].Load() & inRange))
		}
	}
	return n
}

// bitsBelow returns a mask for the bitmap word whose bit 0 stands for the number first. The mask selects the numbers
// below limit.
func bitsBelow(limit, first uint64) uint64 { return 1<<(max(limit, first)-first) - 1 }

package embedder

import (
	"context"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// maxScan limits how many new texts one poll scans in all collections together, and how many old ones.
	maxScan = 10_000
	// scanStep is how many texts are read at a time, and minScan how many a collection may scan in any poll.
	scanStep, minScan = 256, 16
	// recent is how many of the latest texts count as new at the first poll. Otherwise the first texts of an import
	// would be embedded last.
	recent = 1000
)

// place is how far a collection has been scanned for texts without a vector: new texts from next up, and the older
// ones from old down. The scan runs ahead of the model, because an owner's texts can only get their turn once they
// have been found.
type place struct {
	next, old uint64
	// first is the collection's NextSnippet at the first poll, and unfound an upper bound for the texts that are left to
	// find below it. At 0 the scan of old texts ends, so a short backlog doesn't cost a scan of the whole collection.
	first, unfound uint64

	embedder string
	// model is the embedder with the settings that the collection gets; nil if the embedder has no former settings.
	model *model
	// coll is the collection at the last poll; nil while its texts can't be embedded.
	coll     *snippet.Collection
	lastPoll uint64 // the last poll that saw the collection
	// dropping means that old vectors are being removed. The scan begins after that.
	dropping bool
	// deleted means that the collection is gone.
	deleted bool

	others otherShards

	// checked is how far the collection has been scanned for outdated vectors (compose.go), and recorded the latest
	// CheckedBelow that this term has read at its start or proposed.
	checked, recorded uint64
	// outdated stands for the collection in the backlog of the texts that have such vectors, so that these get batches
	// of their own. It is nil until one is found. It has replaces set, and nothing of the scan.
	outdated *place
	// firstOutdated is the number of the first such text, if outdated isn't nil.
	firstOutdated uint64
	replaces      bool
}

// read returns the texts in a span that a place's batches are for.
func (p *place) read(ctx context.Context, state State, s span) ([]snippet.NumberedText, error) {
	if p.replaces {
		return readOutdated(ctx, state, p.coll.ID, s)
	}
	return state.Unembedded(ctx, p.coll.ID, s.from, s.to)
}

func newPlace(c *snippet.Collection) *place {
	start := c.NextSnippet - min(recent, c.NextSnippet)
	return &place{
		next: start, old: start, first: c.NextSnippet, unfound: c.Unembedded(),
		embedder: c.Embedder, dropping: c.StaleBelow > 0,
		checked: c.CheckedBelow, recorded: c.CheckedBelow,
	}
}

// scan adds texts without a vector to the backlogs. more says that another scan could go on at once.
func (t *term) scan(ctx context.Context, state State, places []*place) (more bool, err error) {
	places = slices.DeleteFunc(places, func(p *place) bool { return !t.scansNew(p) && !t.scansOld(p) })
	for _, p := range places {
		share := uint64(max(maxScan/len(places), minScan))
		q := t.backlogs[p.embedder]
		maxExpress := min(t.models[p.embedder].Batch, expressTexts)
		for end := min(p.next+share, p.coll.NextSnippet); p.next < end && t.scansNew(p); {
			s := span{p.next, min(p.next+scanStep, end)}
			texts, err := t.find(ctx, state, p, s)
			if err != nil {
				return false, err
			}
			q.addNew(p, texts, maxExpress)
			p.next = s.to
		}
		for end := p.old - min(share, p.old); p.old > end && t.scansOld(p); {
			s := span{p.old - min(scanStep, p.old-end), p.old}
			texts, err := t.find(ctx, state, p, s)
			if err != nil {
				return false, err
			}
			q.addOld(p, p.coll, texts)
			p.old = s.from
		}
		more = more || t.scansNew(p) || t.scansOld(p)
	}
	return more, nil
}

// scansNew reports whether a collection has new texts left to scan, and the backlog has room for them.
func (t *term) scansNew(p *place) bool {
	return p.next < p.coll.NextSnippet && t.backlogs[p.embedder].bytes() < maxBacklogBytes
}

// scansOld is scansNew for the texts from before the term.
func (t *term) scansOld(p *place) bool {
	return p.old > 0 && p.unfound > 0 && t.backlogs[p.embedder].bytes() < maxBacklogBytes/2
}

// find returns the texts in a span that are to be embedded.
func (t *term) find(ctx context.Context, state State, p *place, s span) ([]snippet.NumberedText, error) {
	found, err := p.read(ctx, state, s)
	for i := range found {
		if found[i].Number < p.first && p.unfound > 0 {
			p.unfound--
		}
	}
	texts := slices.DeleteFunc(found, func(text snippet.NumberedText) bool {
		return strings.TrimSpace(text.Content) == "" // servers reject empty texts
	})
	if blank := len(found) - len(texts); blank > 0 {
		t.met.text(p.embedder, "refused", blank)
		t.note(p.coll.ID, func(p *progress) { p.Refused += uint64(blank) })
	}
	return texts, err
}

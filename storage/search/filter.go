package search

import (
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// A filter is resolved to a selection of snippets before anything is ranked (pre-filtering), and the text index and the
// vector scan skip all other snippets.
//
// That is quick if the collection's filter index is in memory and can decide on nearly all documents. Otherwise it may
// take a scan of all documents, so the search first tries post-filtering: it reads the documents of its best hits,
// which is enough for a filter that keeps many of them. If it isn't, the filter is resolved after all. Both ways give
// the same hits.

// maxPostFiltered is the number of documents that post-filtering reads before it gives up.
const maxPostFiltered = 1_000

// filtered reports whether the search keeps only some documents of the searched owners.
func (x *searcher) filtered() bool { return x.expired || x.q.Filtered() || x.written.Bounded() }

// selector returns all conditions of the filter.
func (x *searcher) selector() *snippet.Selector {
	selector := x.q.Selector()
	selector.Written = x.written
	if !x.expired {
		selector.NowMs = 0 // spares the filter index a look at each document's expiry
	}
	return selector
}

// unresolved reports whether the search has a filter but no selection yet.
func (x *searcher) unresolved() bool { return x.selected == nil && x.filtered() }

// mayFind resolves the filter if that is quick, and returns false if it is then known to keep no snippet.
func (x *searcher) mayFind() (bool, error) {
	if !x.filtered() {
		return true, nil
	}
	// If the searched owners have no snippets, any filter keeps none, so it needn't be resolved.
	if x.counts.Snippets <= 0 {
		return false, nil
	}
	err := x.resolve(false)
	return x.selected == nil || !x.selected.empty(), err
}

// resolve sets x.selected: always if exhaustive is set, and otherwise only if that is quick.
func (x *searcher) resolve(exhaustive bool) error {
	knownToBeSlow := x.slowFilter && !exhaustive
	if !x.unresolved() || knownToBeSlow {
		return nil
	}
	// Typos and speakers need the filter before the search ranks, so before it has a permit. Resolving it may take a
	// scan of all documents, which must queue like any other heavy work. The search then queues a second time to rank:
	// it can't keep this permit, because it may have to wait for a vocabulary in between.
	if !x.turn.Held() {
		if err := x.turn.Acquire(x.ctx); err != nil {
			return err
		}
		defer x.turn.Release()
	}
	var err error
	x.selected, err = x.view.Select(x.ctx, x.turn, x.coll.ID, x.selector(), exhaustive)
	x.slowFilter = x.selected == nil
	return err
}

// keeps reports whether the filter keeps a snippet. While the filter is unresolved, it reads the snippet's document,
// and after maxPostFiltered documents it resolves the filter.
func (x *searcher) keeps(number uint64) (bool, error) {
	if x.selected == nil && !x.filtered() {
		return true, nil
	}
	if len(x.verdicts) >= maxPostFiltered {
		if err := x.resolve(true); err != nil {
			return false, err
		}
	}
	if x.selected != nil {
		return x.selected.has(number), nil
	}
	// Post-filter. All snippets of a document share one verdict.
	d, err := x.document(number)
	if err != nil || d == nil {
		return false, err
	}
	if kept, known := x.verdicts[d.ID]; known {
		return kept, nil
	}
	_, whole, err := x.wholeDocument(d.ID)
	if err != nil {
		return false, err
	}
	if x.verdicts == nil {
		x.verdicts = map[string]bool{}
	}
	kept, err := x.selector().Matches(x.ctx, whole)
	x.verdicts[d.ID] = kept
	return kept, err
}

// maxWarnedFields is the number of a filter's fields that warning looks for.
const maxWarnedFields = 16

// warning says why the filter may have found nothing: it names a field that no searched document has. A search among
// owners learns nothing of the documents of others. There is no warning if it would take a scan to find out.
func (x *searcher) warning() (string, error) {
	if x.q.Filter == nil {
		return "", nil
	}
	if err := x.turn.Acquire(x.ctx); err != nil {
		return "", err
	}
	defer x.turn.Release()
	var checked []string
	for _, field := range x.q.Filter.Fields() {
		if len(checked) == maxWarnedFields || slices.Contains(checked, field.Name) {
			continue
		}
		checked = append(checked, field.Name)
		hasField := &snippet.Selector{Owners: x.q.Owners, Filter: field.Exists}
		found, err := x.view.Select(x.ctx, x.turn, x.coll.ID, hasField, false)
		if err != nil {
			return "", err
		}
		if found != nil && found.Documents == 0 { // nil means that it would take a scan
			return fmt.Sprintf("no document has the metadata field %q that the filter names", field.Name), nil
		}
	}
	return "", nil
}

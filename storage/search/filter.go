package search

import (
	"fmt"
	"maps"
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// How a filter finds documents. A search first asks the field index. If that names more
// than FewFiltered documents, the filter is common, and the search reads the documents of
// its best hits until the filter has kept enough of them. If FewFiltered documents weren't
// enough, it asks the index again, now also for common conditions that rarely hold together,
// and accepts up to MaxSelected.
const (
	FewFiltered = 1_000
	// MaxSelected is how many snippets may be selected by their documents.
	MaxSelected = 20_000
	// MaxFiltered is how many documents a search may read.
	MaxFiltered = 50_000
)

// filtered says whether the search keeps only some documents.
func (x *searcher) filtered() bool { return x.expired || x.q.Filtered() }

// keeps says whether the filter keeps a snippet's document.
func (x *searcher) keeps(number uint64) (bool, error) {
	if !x.filtered() {
		return true, nil
	}
	if len(x.docs) >= FewFiltered && x.selected == nil && !x.askedTwice {
		x.askedTwice = true
		if err := x.selectKept(MaxSelected, true); err != nil {
			return false, err
		}
	}
	if x.selected != nil {
		return x.selected.has(number), nil
	}
	d, err := x.document(number)
	return d != nil && d.kept, err
}

// selectKept selects the snippets that the filter keeps, unless the indexes have more than limit
// documents for it (View.Candidates).
func (x *searcher) selectKept(limit int, common bool) error {
	found, err := x.mayKeep(limit, common)
	if err != nil || found == nil {
		return err
	}
	searched := map[snippet.Owner]bool{}
	for _, o := range x.known {
		searched[o] = true
	}
	selected := []uint64{}
	for _, id := range found { // sorted, so neighbours are read together
		d, err := x.findDocument(id)
		if err != nil {
			return err
		}
		if d == nil || !d.kept || x.known != nil && !searched[d.Owner] {
			continue
		}
		if len(selected)+d.SnippetCount > MaxSelected {
			return nil
		}
		numbers, err := x.view.SnippetNumbers(x.ctx, x.coll.ID, d.Document, 0, d.SnippetCount)
		if err != nil {
			return err
		}
		for _, number := range numbers {
			x.docsByNumber[number] = d
		}
		selected = append(selected, numbers...)
	}
	slices.Sort(selected)
	x.selected = &selection{Only: selected}
	return nil
}

// mayKeep returns the sorted ids of all documents that the filter may keep, or nil if they are too many.
func (x *searcher) mayKeep(limit int, common bool) ([]string, error) {
	if len(x.q.IDs) > 0 {
		return x.q.IDs, nil
	}
	var found map[uint64]string
	var err error
	if x.q.Filter != nil {
		found, err = x.view.Candidates(x.ctx, x.coll.ID, x.q.Filter, limit, common)
	}
	if err == nil && found == nil && (x.q.UpdatedSince != nil || x.q.UpdatedBefore != nil) {
		found, err = x.view.Updated(x.ctx, x.coll.ID, x.q.UpdatedSince, x.q.UpdatedBefore, limit)
	}
	if err != nil || found == nil {
		return nil, err
	}
	ids := slices.AppendSeq(make([]string, 0, len(found)), maps.Values(found))
	slices.Sort(ids)
	return ids, nil
}

// warning says why the filter may have found nothing.
func (x *searcher) warning() (string, error) {
	if x.q.Filter == nil {
		return "", nil
	}
	field, err := x.missingField()
	if err != nil || field == "" {
		return "", err
	}
	return fmt.Sprintf("no document has the metadata field %q that the filter names", field), nil
}

// missingField returns a field that the filter names and no searched document has, or "". It also
// returns "" if too many documents would have to be read to find out.
func (x *searcher) missingField() (string, error) {
	for _, field := range x.q.Filter.Fields() {
		ids, err := x.mayHave(field.Exists)
		if err != nil {
			return "", err
		}
		has := ids == nil
		for _, id := range ids {
			d, err := x.documentByID(id)
			if err != nil {
				return "", err
			}
			has = has || field.Exists.Matches(d.Metadata)
		}
		if !has {
			return field.Name, nil
		}
	}
	return "", nil
}

// mayHave returns the searched documents that may have a field, or nil if they are too many. A search
// among owners learns nothing of the others' documents.
func (x *searcher) mayHave(exists *snippet.Filter) ([]string, error) {
	ids := []string{}
	if x.known == nil {
		found, err := x.view.Candidates(x.ctx, x.coll.ID, exists, FewFiltered, false)
		if err != nil || found == nil {
			return nil, err
		}
		return slices.AppendSeq(ids, maps.Values(found)), nil
	}
	for _, o := range x.known {
		var err error
		for id := range x.view.OwnerDocuments(x.ctx, x.coll.ID, o, &err) {
			if len(ids) == FewFiltered {
				return nil, nil
			}
			ids = append(ids, id)
		}
		if err != nil {
			return nil, err
		}
	}
	return ids, nil
}

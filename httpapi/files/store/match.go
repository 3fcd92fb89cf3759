package store

import (
	"context"
	"hash/maphash"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file finds the stored predecessor of each document of a file, by rules 1 and 2 in labels.go. The candidates are
// the file's own documents, and those that its Handover offers. Only ids and equality count. We tried to match edited
// texts by similar words and by their places, and that gave labels to unrelated texts.

// maxUnknownArrivals bounds the memory for a large new file. Beyond this position, an arrival is kept only if a
// candidate shares its text or its id.
const maxUnknownArrivals = 10_000

// clue is a set of traits that two documents must share to match.
type clue int

const (
	sameID clue = 1 << iota
	sameText
	sameOwner
	// sameDocument compares Origin.Doc. sameCells compares hashCells, which a rename doesn't change.
	sameDocument
	sameCells
	// sameSuffix compares the part of an id after the file's name.
	sameSuffix
)

// traits is what clues compare.
type traits struct {
	id, text, doc, suffix string
	cells                 uint64
	owner                 snippet.Owner
}

// hash returns a hash of the traits that a clue names.
func (t *traits) hash(c clue) uint64 {
	var named traits
	if c&sameID != 0 {
		named.id = t.id
	}
	if c&sameText != 0 {
		named.text = t.text
	}
	if c&sameOwner != 0 {
		named.owner = t.owner
	}
	if c&sameDocument != 0 {
		named.doc = t.doc
	}
	if c&sameCells != 0 {
		named.cells = t.cells
	}
	if c&sameSuffix != 0 {
		named.suffix = t.suffix
	}
	return maphash.Comparable(seed, named)
}

// traitsOf returns the traits of a stored document. A parked one has the traits of its original.
func (s *Source) traitsOf(d *stored) *traits {
	id, file := d.plainID(), d.File
	if isParked(file) {
		id, _, _ = strings.CutLast(d.id(), parkedMark)
		file = strings.TrimSuffix(file, "/")
	}
	t := s.newTraits(s.ownID(id, file), file, d.text, d.doc, d.owner)
	t.cells = d.cells
	return t
}

func (s *Source) newTraits(id, file, text, doc string, owner snippet.Owner) *traits {
	suffix := strings.TrimPrefix(id, s.Options.Prefix+file)
	return &traits{id: id, text: text, doc: doc, suffix: suffix, owner: s.comparedOwner(owner)}
}

// ownID returns a document's id without the path that qualifies it.
func (s *Source) ownID(id, file string) string {
	if own, ok := strings.CutPrefix(id, s.Options.Prefix+file+"#"); ok && !files.IsOneDocument(file) {
		return s.Options.Prefix + own
	}
	return id
}

// hasOwnID reports whether a stored document is a row with an id of its own, and not a file or a numbered row.
func (s *Source) hasOwnID(d *stored) bool {
	id, file := s.traitsOf(d).id, strings.TrimSuffix(d.File, "/")
	_, number := splitNumber(id)
	isRowInArchive := number > 0 && s.Options.RulesWithin(file) != ""
	return !d.isFile && !files.IsOneDocument(file) && !isRowInArchive && !s.Options.IsNamedAfter(id, file)
}

// find returns the documents of a stored file that share the clue's traits with t. Call readTexts first.
func (s *Source) find(f *storedFile, c clue, t *traits) []*stored {
	if f.index == nil {
		f.index = map[clue]map[uint64][]*stored{}
	}
	if f.index[c] == nil {
		f.index[c] = map[uint64][]*stored{}
		for _, d := range inRowOrder(f.docs) {
			hash := s.traitsOf(d).hash(c)
			f.index[c][hash] = append(f.index[c][hash], d)
		}
	}
	return f.index[c][t.hash(c)]
}

// arrival is a parsed document of the file, reduced to what matching needs.
type arrival struct {
	*traits
	// A document is numbered, or has an id of its own, or else is named after its path.
	isNumbered, hasOwnID bool

	// labelled lists the predecessors whose labels the document inherits.
	labelled []*stored
	// hasPredecessor is set once a predecessor is found in the same file. isSettled ends the search for further ones.
	hasPredecessor, isSettled bool
	// isKnown is set if rule 3 doesn't count the document as a new text.
	isKnown bool
	// donor is a predecessor in another file that is deleted together with writing this document.
	donor *stored
	// row is set for a numbered row: see rows.go.
	row
}

// matching is the result of match.
type matching struct {
	// arrivals maps positions in the file to the documents that may have a predecessor.
	arrivals map[int]*arrival
	// successors maps each matched candidate to its arrival.
	successors map[*stored]*arrival
	// others lists the candidates from other files.
	others []*storedFile
	// contested is the set of labelled documents for which rules 1 and 2 give no single answer.
	contested map[*stored]bool
}

// matcher is the state of one call of match.
type matcher struct {
	*attempt
	all     []*arrival
	tables  map[string]*table
	ownFile *storedFile
}

// match sets a.matching.
func (a *attempt) match(ctx context.Context) error {
	m := &matcher{attempt: a, tables: a.storedTables()}
	m.ownFile = &storedFile{docs: a.own}
	a.others = a.candidates()
	if len(m.tables)+len(a.others) == 0 && !slices.ContainsFunc(a.own, hasLabels) {
		return nil
	}
	a.arrivals, a.successors = map[int]*arrival{}, map[*stored]*arrival{}
	for _, f := range m.files() {
		if !f.hasTexts {
			if err := a.readTexts(ctx, f.docs); err != nil {
				return err
			}
			f.hasTexts = true
		}
	}
	a.dismissColumns()
	m.collect()
	m.matchIDs()
	if err := m.matchEqual(ctx); err != nil {
		return err
	}
	m.matchUnlabelled()
	for _, t := range m.tables {
		m.number(t)
	}
	return nil
}

func (m *matcher) files() []*storedFile { return append([]*storedFile{m.ownFile}, m.others...) }

// findIn is find for several files.
func (m *matcher) findIn(files []*storedFile, c clue, t *traits) (found []*stored) {
	for _, f := range files {
		found = append(found, m.find(f, c, t)...)
	}
	return found
}

// collect sets m.all.
func (m *matcher) collect() {
	candidates := m.files()
	position := -1
	for doc, err := range m.file.Documents {
		position++
		if err != nil {
			continue
		}
		id := doc.First.ID
		r := &arrival{isNumbered: m.isNumbered(doc), hasOwnID: m.bringsOwnID(doc)}
		r.traits = m.newTraits(id, m.file.Name, textHash(doc.Texts()), m.docHash(doc), m.ownerOf(doc))
		resembles := func(f *storedFile) bool {
			return m.find(f, sameText, r.traits) != nil || m.find(f, sameID, r.traits) != nil
		}
		if stem, _ := splitNumber(id); r.isNumbered && m.tables[stem] != nil {
			m.tables[stem].rows = append(m.tables[stem].rows, r)
		} else if position >= maxUnknownArrivals && !slices.ContainsFunc(candidates, resembles) {
			continue
		}
		m.all = append(m.all, r)
		m.arrivals[position] = r
		// An earlier release recorded no hash of a row's text, and a user may have corrected that text since. So only
		// that release's own hash can show that the row is unchanged.
		if d := m.holders[m.Options.KeyOf(id, m.ownerOf(doc))]; r.isNumbered && d != nil && hasLabels(d) &&
			m.isEarlierUnchanged(d, doc) {
			m.bind(r, d, true)
		}
	}
}

func (s *Source) bringsOwnID(doc *files.Document) bool {
	return !files.IsOneDocument(doc.Path) && !s.isNumbered(doc) && !s.Options.IsNamedAfter(doc.First.ID, doc.Path)
}

func (m *matcher) isFree(d *stored) bool { return m.successors[d] == nil }

// bind records that an arrival succeeds a stored document. isEqual says whether the two are equal. A numbered row also
// takes over the number of a predecessor in its own table.
func (m *matcher) bind(r *arrival, d *stored, isEqual bool) {
	if m.isFree(d) {
		m.successors[d] = r
	}
	if hasLabels(d) {
		r.labelled = append(r.labelled, d)
	}
	if !m.isOwn[d] {
		r.isSettled = true
		r.isKnown = r.isKnown || m.file.Handover.giver == ""
		if m.successors[d] == r && m.mayTake(d) {
			r.donor = d
		}
		return
	}
	// A file that was stored by itself is new to its folder. It may be a renamed file, so the search goes on.
	r.isSettled = isEqual && (d.isTracked() || !m.Options.InFolder)
	r.hasPredecessor, r.isKnown = true, true
	if stem, _ := splitNumber(r.id); r.isNumbered && m.tables[stem].contains(d) {
		r.former = d
	}
}

// matchIDs applies rule 1 within the file.
func (m *matcher) matchIDs() {
	for _, r := range m.all {
		if !r.isNumbered {
			m.bindByID(r, sameID|sameOwner)
		}
	}
	for _, r := range m.all {
		// A row may keep its id and change its owner. With ids per owner, that is plausible only if a sync deletes the
		// former owner's row, and if no other stored row has the id.
		mayBeNew := r.hasOwnID && m.Options.IDsPerOwner && !m.Sync
		if !r.isNumbered && !r.hasPredecessor && !mayBeNew && len(m.find(m.ownFile, sameID, r.traits)) == 1 {
			m.bindByID(r, sameID)
		}
	}
}

// bindByID binds an arrival to the file's documents with its id. There are several if an earlier release has stored a
// second copy. And if the file has an id twice, both lines are bound, because the last one wins.
func (m *matcher) bindByID(r *arrival, c clue) {
	for _, d := range m.find(m.ownFile, c, r.traits) {
		if s := m.successors[d]; s != nil && (s.id != r.id || s.owner != r.owner) {
			continue
		}
		// With ids per owner, another owner's row may be unrelated although it has the same id.
		if hasLabels(d) && r.hasOwnID && m.Options.IDsPerOwner && !m.isOneOwner(d.owner, r.owner) {
			m.contested[d] = true
			continue
		}
		isEqual := m.hasSameBytes || d.doc == r.doc || d.earlier != nil && d.text == r.text
		m.bind(r, d, isEqual)
		if !isEqual && hasLabels(d) && m.file.Handover.heir != "" { // rule 2 points to the heir instead
			m.contested[d] = true
		}
	}
}

// matchEqual applies rule 2, and rule 1 to the rows that come from other files. The strongest evidence comes first,
// because an arrival that is settled takes no part in later searches.
func (m *matcher) matchEqual(ctx context.Context) error {
	own := []*storedFile{m.ownFile}
	numbered := func(r *arrival) bool { return r.isNumbered }
	keyed := func(r *arrival) bool { return r.hasOwnID }
	m.follow(own, sameDocument|sameOwner, numbered, nil)
	// Compare only the texts if the file's bytes are unchanged, because then only the options can change a cell. Do the
	// same for a row without an origin, whose cells can't be told from labels.
	m.follow(own, sameText|sameOwner, numbered, func(d *stored) bool { return m.hasSameBytes || d.File == "" })
	m.follow(m.others, sameID|sameDocument|sameOwner, keyed, nil)
	m.follow(m.others, sameID|sameOwner, func(r *arrival) bool { return r.hasOwnID && !r.hasPredecessor }, nil)
	m.followEqual(own, sameDocument)
	m.followEqual(m.others, sameDocument)
	if giver := m.file.Handover.giver; giver != "" {
		isGivers := func(d *stored) bool { return d.File == giver }
		m.follow(m.others, sameText|sameOwner, nil, isGivers)
		// An earlier reader may have made another text of the same bytes.
		m.follow(m.others, sameSuffix|sameOwner, func(r *arrival) bool { return !r.isNumbered }, isGivers)
	}
	docs, err := m.readCells(ctx)
	var ownCells, otherCells storedFile
	for _, d := range docs {
		if m.isOwn[d] {
			ownCells.docs = append(ownCells.docs, d)
		} else {
			otherCells.docs = append(otherCells.docs, d)
		}
	}
	m.followEqual([]*storedFile{&ownCells}, sameText|sameCells)
	m.followEqual([]*storedFile{&otherCells}, sameText|sameCells)
	return err
}

// followEqual is follow for a clue that shows equality. An id is a cell too, so rows with different ids aren't equal.
func (m *matcher) followEqual(files []*storedFile, c clue) {
	m.follow(files, c|sameOwner, func(r *arrival) bool { return !r.hasOwnID }, nil)
	m.follow(files, c|sameOwner, func(r *arrival) bool { return r.hasOwnID }, func(d *stored) bool {
		return !m.hasOwnID(d)
	})
}

// readCells prepares the comparison of cells, which is needed because Origin.Doc also covers a file's path and the
// caller's metadata. For each text that an unsettled arrival shares with a labelled candidate, it hashes the cells of
// all arrivals and candidates with that text. It returns those candidates.
func (m *matcher) readCells(ctx context.Context) (docs []*stored, _ error) {
	isWanted := map[string]bool{} // by text
	for _, r := range m.all {
		if _, isSeen := isWanted[r.text]; isSeen || r.isSettled {
			continue
		}
		found := slices.DeleteFunc(m.findIn(m.files(), sameText, r.traits), func(d *stored) bool {
			return !m.isCandidate(d)
		})
		if len(found) > 0 {
			isWanted[r.text] = slices.ContainsFunc(found, hasLabels)
		}
		if isWanted[r.text] {
			docs = append(docs, found...)
		}
	}
	if len(docs) == 0 {
		return nil, nil
	}
	position := 0
	for doc, err := range m.file.Documents {
		if r := m.arrivals[position]; err == nil && r != nil && isWanted[r.text] {
			r.cells = m.hashCells(r.id, doc.First.Title, doc.First.Metadata, doc.Texts(), nil)
		}
		position++
	}
	return docs, m.reread(ctx, docs, true, func(d *stored, doc *Document) {
		d.cells = m.hashCells(m.traitsOf(d).id, doc.Title, doc.Metadata, doc.Texts, d.labels.certain())
	})
}

// isCandidate reports whether a stored document can still get a successor. An edited file with labels in an archive
// remains a candidate, because rules 1 and 2 disagree if its former text turns up under another name.
func (m *matcher) isCandidate(d *stored) bool {
	r := m.successors[d]
	return r == nil || m.isOwn[d] && hasLabels(d) && !r.isNumbered && !r.hasOwnID && r.text != d.text
}

// follow binds arrivals to the candidates that share the clue's traits, and pairs equal ones in their order. seeks
// selects the arrivals, and accepts selects the candidates. A nil function selects all.
func (m *matcher) follow(files []*storedFile, c clue, seeks func(*arrival) bool, accepts func(*stored) bool) {
	type equals struct {
		docs  []*stored
		taken int
	}
	groups := map[uint64]*equals{}
	h := &m.file.Handover
	for _, r := range m.all {
		if r.isSettled || seeks != nil && !seeks(r) {
			continue
		}
		g := groups[r.hash(c)]
		if g == nil {
			found := m.findIn(files, c, r.traits)
			if found == nil {
				continue
			}
			g = &equals{docs: slices.DeleteFunc(found, func(d *stored) bool {
				return !m.isCandidate(d) || accepts != nil && !accepts(d)
			})}
			groups[r.hash(c)] = g
		}
		if len(g.docs) == 0 {
			continue
		}
		// Each copy of a labelled document from another file gets the labels. A copy beside its original gets none.
		d := g.docs[min(g.taken, len(g.docs)-1)]
		isSpent := g.taken >= len(g.docs) && (m.isOwn[d] || !hasLabels(d))
		if isSpent || m.isOwn[d] && r.isNumbered && r.hasPredecessor {
			continue
		}
		g.taken++
		isReplaced := m.isOwn[d] && !m.isFree(d) || !m.isOwn[d] && d.left == leftReplaced
		// An id that several tables use doesn't identify a row outside its own table.
		isOnlyNamesake := c == sameID|sameOwner && h.hasCommonIDs && d.File != h.giver
		if isReplaced || isOnlyNamesake || hasLabels(d) && len(r.labelled) > 0 && !haveSameLabels(d, r.labelled[0]) {
			m.contest(append(r.labelled, d))
		}
		m.bind(r, d, true)
	}
	for _, g := range groups {
		if g.taken == 0 || !slices.ContainsFunc(g.docs, func(d *stored) bool { return !haveSameLabels(d, g.docs[0]) }) {
			continue
		}
		// The order tells equal documents apart only if all of them stay in their file, which may have been renamed.
		isMoved := func(d *stored) bool { return !m.isOwn[d] && d.File != h.giver }
		if g.taken < len(g.docs) || slices.ContainsFunc(g.docs, isMoved) {
			m.contest(g.docs)
		}
	}
}

func (m *matcher) contest(docs []*stored) {
	for _, d := range docs {
		if hasLabels(d) {
			m.contested[d] = true
		}
	}
}

// matchUnlabelled lets a row whose cells have changed keep its number, and a moved text keep its room at a quota.
// No labels depend on that.
func (m *matcher) matchUnlabelled() {
	own := []*storedFile{m.ownFile}
	open := slices.DeleteFunc(slices.Clone(m.all), func(r *arrival) bool { return r.isSettled || r.hasPredecessor })
	unlabelled := func(d *stored) bool { return !hasLabels(d) }
	numbered := func(r *arrival) bool { return r.isNumbered }
	m.follow(own, sameText|sameOwner, numbered, unlabelled)
	m.follow(m.others, sameText|sameOwner, func(r *arrival) bool { return !r.hasPredecessor }, unlabelled)
	m.follow(own, sameText, numbered, unlabelled) // the row has got another owner
	// A row that was matched here may equally be an edit of a labelled row with the same text. If that labelled row has
	// no successor, the row counts as new, so that rule 3 asks.
	if !slices.ContainsFunc(open, func(r *arrival) bool { return r.isKnown }) {
		return
	}
	going := map[string]bool{}
	for _, f := range m.files() {
		for _, d := range f.labelled() {
			going[d.text] = going[d.text] || m.isFree(d)
		}
	}
	for _, r := range open {
		r.isKnown = r.isKnown && !going[r.text]
	}
}

package store

import (
	"cmp"
	"context"
	"hash/maphash"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file decides which stored text a document of the file is a version of. What users have added follows these
// bonds and nothing else (S3). The candidates are the file's own documents, and those of the files in its Handover. The
// strongest evidence comes first, and each candidate gets one successor:
//
//  1. A row with an id of its own is the row with that id.
//  2. A text is the stored text that equals it.
//  3. A text is an edit of the stored text that is most like it, if each is the other's closest, and they are alike.
//  4. A text is an edit of the one in its place: under its name, or in a table between the same neighbours.
//
// If the file is another one under the same name, as after a swap, its own ids and places are no evidence.
//
// Rules 3 and 4 may be wrong. A bond that is in doubt passes on the added fields, which may restrict who sees the text.
// It doesn't pass on the expiry, which would delete it.

const (
	// From these similarities on, two texts are alike, or nearly equal.
	minAlike, minNearlyEqual = 0.6, 0.8
	// For two texts in the same place, these suggest an edit, or show one.
	minRelated, minEditInPlace = 0.2, 0.4
	// fewShingles is what one word adds to a text. Rows that differ in no more may be versions of each other.
	fewShingles = 3
	// minSharedAlone is what a text must share with another if no further documents show what is boilerplate.
	minSharedAlone = 8
	// sampleSize is how many documents of a file show its boilerplate.
	sampleSize = 16
	// maxCompared bounds the texts that rule 3 reads from other files or finds in this one, and maxPairs its pairs.
	maxCompared, maxPairs = 10_000, 250_000
	// maxComparedWithNote leaves out a large table for a note, because a folder may have thousands of new notes.
	maxComparedWithNote = 20
)

// clue says what two texts have in common.
type clue int

const (
	sameID clue = 1 << iota
	sameText
	sameOwner
	sameDocument
	// sameSuffix is the part of an id after the file's name.
	sameSuffix
)

// traits is what clues compare.
type traits struct {
	id, text, doc, suffix string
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
	if c&sameSuffix != 0 {
		named.suffix = t.suffix
	}
	return maphash.Comparable(seed, named)
}

// traitsOf returns the traits of a stored document, which are those that it had in its file before it was parked.
func (s *Source) traitsOf(d *stored) *traits {
	id, file := d.plainID(), d.File
	if isParked(file) {
		id, _, _ = strings.CutLast(d.id(), parkedMark)
		file = strings.TrimSuffix(file, "/")
	}
	return s.newTraits(s.ownID(id, file), file, d.text, d.doc, d.owner)
}

func (s *Source) newTraits(id, file, text, doc string, owner snippet.Owner) *traits {
	if s.OwnersToken {
		owner = snippet.Owner{}
	}
	return &traits{id: id, text: text, doc: doc, suffix: strings.TrimPrefix(id, s.Options.Prefix+file), owner: owner}
}

// ownID returns a document's id without the path that qualifies it.
func (s *Source) ownID(id, file string) string {
	if own, ok := strings.CutPrefix(id, s.Options.Prefix+file+"#"); ok && !files.IsOneDocument(file) {
		return s.Options.Prefix + own
	}
	return id
}

// find returns the documents of a stored file that have a clue in common with a text. Call readTexts first.
func (s *Source) find(f *storedFile, c clue, t *traits) []*stored {
	if f == nil {
		return nil
	}
	if f.index == nil {
		f.index = map[clue]map[uint64][]*stored{}
	}
	if f.index[c] == nil {
		f.index[c] = map[uint64][]*stored{}
		for _, d := range f.docs {
			hash := s.traitsOf(d).hash(c)
			f.index[c][hash] = append(f.index[c][hash], d)
		}
	}
	return f.index[c][t.hash(c)]
}

// arrival is a document of the file.
type arrival struct {
	*traits
	position int
	// A document is numbered, or has an id of its own, or else is named after its path.
	isNumbered, hasOwnID bool
	// words is set only if rule 3 or 4 needs it.
	words shingles

	// bonds has the stored texts that it is a version of, if they have additions.
	bonds []bond
	// isMatched is set once its predecessor is found, and isLent if it only equals a text that may stay where it is.
	isMatched, isLent bool
	// donor is the equal document of a leaving file. It is deleted together with writing this one.
	donor *stored
	// row is set for a numbered row: see rows.go.
	row
}

type bond struct {
	from   *stored
	isSure bool
}

// additions returns what an arrival, which may be nil, gets from its predecessors other than except.
func (r *arrival) additions(except *stored) (added *additions) {
	if r == nil {
		return nil
	}
	for _, b := range r.bonds {
		switch {
		case b.from == except:
		case b.isSure:
			added = added.merge(b.from.added)
		case len(b.from.added.fields) > 0:
			added = added.merge(&additions{fields: b.from.added.fields})
		}
	}
	return added
}

// matching is the result of match.
type matching struct {
	// arrivals has the documents that may have a predecessor, by their positions.
	arrivals map[int]*arrival
	// successors has the bond's other end for each candidate that is taken.
	successors map[*stored]successor
	// isAnother is set if the file has only its name in common with its stored version.
	isAnother bool
}

type successor struct {
	*arrival
	isSure bool
}

// matcher is the state of one call of match.
type matcher struct {
	*attempt
	all    []*arrival
	tables map[string]*table
	// The documents of the leaving files are to be deleted, and those of the lending ones may stay.
	ownFile          *storedFile
	leaving, lending []*storedFile
	// boilerplate comes from the file's first documents. hasSample is set if there are several.
	boilerplate shingles
	hasSample   bool
}

// match sets a.matching.
func (a *attempt) match(ctx context.Context) error {
	m := &matcher{attempt: a, tables: a.storedTables()}
	m.ownFile = &storedFile{docs: a.own}
	m.leaving, m.lending = a.candidates()
	isAtStake := func(f *storedFile) bool { return len(f.labelled()) > 0 }
	hasHeir := a.file.Handover.heir != ""
	if len(m.tables)+len(m.leaving) == 0 && !hasHeir && !slices.ContainsFunc(m.files(), isAtStake) {
		return nil
	}
	a.arrivals, a.successors = map[int]*arrival{}, map[*stored]successor{}
	for _, f := range m.files() {
		if !f.hasTexts {
			if err := a.readTexts(ctx, f.docs); err != nil {
				return err
			}
			f.hasTexts = true
		}
	}
	m.collect()
	a.isAnother = a.file.Handover.isRenamed || hasHeir
	if !a.isAnother {
		m.judgeEarlierTable()
	}
	m.matchEqual()
	if err := m.matchAlike(ctx); err != nil {
		return err
	}
	m.matchPlaces()
	return nil
}

func (m *matcher) files() []*storedFile {
	return slices.Concat([]*storedFile{m.ownFile}, m.leaving, m.lending)
}

// findIn returns, of each file, the first document that has a clue in common with a text.
func (m *matcher) findIn(files []*storedFile, c clue, t *traits) (firsts []*stored) {
	for _, f := range files {
		if found := m.find(f, c, t); found != nil {
			firsts = append(firsts, found[0])
		}
	}
	return firsts
}

// collect sets m.all. Of a huge new file, it keeps only the first documents and those that are known to be stored.
func (m *matcher) collect() {
	candidates := m.files()
	position := -1
	for doc, err := range m.file.Documents {
		position++
		if err != nil {
			continue
		}
		id := doc.First.ID
		r := &arrival{position: position, isNumbered: m.isNumbered(doc)}
		r.traits = m.newTraits(id, m.file.Name, textHash(doc.Texts()), m.docHash(doc), m.ownerOf(doc))
		r.hasOwnID = !r.isNumbered && !m.isNamedAfter(id, doc.Path)
		if stem, _ := splitNumber(id); r.isNumbered && m.tables[stem] != nil {
			m.tables[stem].rows = append(m.tables[stem].rows, r)
		} else if position >= maxCompared && m.findIn(candidates, sameText, r.traits) == nil &&
			m.findIn(candidates, sameID, r.traits) == nil && !m.file.Handover.isRenamed {
			continue
		}
		m.all = append(m.all, r)
		m.arrivals[position] = r
	}
}

// bind records that an arrival is a version of a stored text.
func (m *matcher) bind(r *arrival, d *stored, isSure bool) {
	m.successors[d] = successor{r, isSure}
	if d.added != nil {
		r.bonds = append(r.bonds, bond{d, isSure})
	}
}

// bindOwn is bind for a document of this file. A numbered row takes its number too.
func (m *matcher) bindOwn(r *arrival, d *stored, isSure bool) {
	m.bind(r, d, isSure)
	r.isMatched = true
	if stem, _ := splitNumber(r.id); r.isNumbered && m.tables[stem].has(d) {
		r.former = d
	}
}

func (m *matcher) isFree(d *stored) bool { return m.successors[d].arrival == nil }

// matchEqual applies rules 1 and 2. Where several texts are equal, the one that agrees in more is preferred.
func (m *matcher) matchEqual() {
	every := func(*arrival) bool { return true }
	numbered := func(r *arrival) bool { return r.isNumbered }
	unnumbered := func(r *arrival) bool { return !r.isNumbered }
	own := []*storedFile{m.ownFile}
	for _, r := range m.all {
		if r.hasOwnID && !m.isAnother {
			m.bindByID(r, sameID|sameOwner)
		}
	}
	m.take(own, sameID|sameText|sameOwner, unnumbered, m.succeed)
	m.take(own, sameDocument, numbered, m.succeed)
	m.take(m.leaving, sameID|sameText|sameOwner, unnumbered, m.takeOver)
	m.take(m.leaving, sameID|sameOwner, func(r *arrival) bool { return r.hasOwnID }, m.takeOver)
	m.take(own, sameText|sameOwner, every, m.succeed)
	m.take(m.leaving, sameText|sameOwner, every, m.takeOver)
	m.take(own, sameID|sameText, unnumbered, m.succeed) // the row has got another owner
	m.take(own, sameText, numbered, m.succeed)
	m.take(m.lending, sameID|sameText|sameOwner, unnumbered, m.borrow)
	m.take(m.lending, sameText|sameOwner, every, m.borrow)
	if m.file.Handover.isRenamed { // an earlier reader may have made another text of the same bytes
		m.take(m.leaving, sameSuffix|sameOwner, every, m.takeOver)
	}
}

func (m *matcher) succeed(r *arrival, d *stored) { m.bindOwn(r, d, true) }

func (m *matcher) takeOver(r *arrival, d *stored) {
	m.bind(r, d, true)
	r.isMatched = true
	r.donor = d
}

// borrow leaves the arrival open for an edit, because a row may have been changed into what another file has too.
func (m *matcher) borrow(r *arrival, d *stored) {
	m.bind(r, d, true)
	r.isLent = true
}

// take gives each open arrival for which a clue counts the first free candidate that has the clue in common with it.
func (m *matcher) take(from []*storedFile, c clue, counts func(*arrival) bool, bind func(*arrival, *stored)) {
	for _, f := range from {
		passed := map[*stored]int{} // by the first of equal texts. All rows may be equal, so no search starts over
		for _, r := range m.all {
			if r.isMatched || r.isLent || !counts(r) {
				continue
			}
			found := m.find(f, c, r.traits)
			if found == nil {
				continue
			}
			next := passed[found[0]]
			for next < len(found) && !m.isFree(found[next]) {
				next++
			}
			if len(found) > 1 {
				passed[found[0]] = next
			}
			if next < len(found) {
				bind(r, found[next])
			}
		}
	}
}

// bindByID binds an arrival to the file's documents with its id. There are several if an earlier release has stored a
// second copy. And if the file has an id twice, both lines are bound, because the last one wins.
func (m *matcher) bindByID(r *arrival, c clue) {
	hasOtherPast := r.isMatched || len(r.bonds) > 0
	for _, d := range m.find(m.ownFile, c, r.traits) {
		if s := m.successors[d]; s.arrival == nil || s.arrival != r && s.id == r.id && s.owner == r.owner {
			m.bindOwn(r, d, !hasOtherPast || d.text == r.text)
		}
	}
}

// matchAlike applies rule 3, and reads the words for rule 4. It does nothing unless additions are at stake.
func (m *matcher) matchAlike(ctx context.Context) error {
	isTaken := func(d *stored) bool { return !m.isFree(d) }
	open := slices.DeleteFunc(slices.Clone(m.all), func(r *arrival) bool { return r.isMatched })
	open = open[:min(len(open), len(m.own)+maxCompared)]
	if len(open) == 0 {
		return nil
	}
	var others []*stored
	for _, f := range m.files()[1:] {
		isComparable := !files.IsOneDocument(m.file.Name) || len(f.labelled()) <= maxComparedWithNote
		if isComparable && len(others)+len(f.labelled()) <= maxCompared {
			others = append(others, slices.DeleteFunc(slices.Clone(f.labelled()), isTaken)...)
		}
	}
	// Own documents without additions compete too, or their edits would take the additions of others.
	own := slices.DeleteFunc(slices.Clone(m.own), isTaken)
	isEditedNote := len(m.all) == 1 && len(m.tables) == 0 && !m.isAnother &&
		m.find(m.ownFile, sameID, m.all[0].traits) != nil
	if len(others) == 0 && (isEditedNote || !slices.ContainsFunc(own, hasAdditions)) {
		return nil
	}
	candidates := slices.Concat(own, others)
	if err := m.readWords(ctx, candidates); err != nil {
		return err
	}
	m.readOwnWords(open[len(open)-1].position)
	open = slices.DeleteFunc(open, func(r *arrival) bool { return r.isLent })
	if len(open)*len(candidates) > maxPairs {
		return nil
	}
	now, before := make([]shingles, len(open)), make([]shingles, len(candidates))
	for i, r := range open {
		now[i] = r.words.without(m.boilerplate)
	}
	ids := make([]string, len(candidates))
	for j, d := range candidates {
		before[j], ids[j] = d.words.without(m.boilerplate), m.traitsOf(d).id
	}
	partners := pairClosest(len(open), len(candidates), func(i, j int) float64 {
		_, number := splitNumber(ids[j])
		isOtherRow := open[i].hasOwnID && number == 0 && open[i].id != ids[j]
		if isOtherRow || !m.isOneOwner(open[i].owner, candidates[j].owner) || !m.areAlike(before[j], now[i]) {
			return 0
		}
		return before[j].similarity(now[i])
	})
	for i, j := range partners {
		if j < 0 {
			continue
		}
		r, d := open[i], candidates[j]
		// Two texts from one template are alike too. An edit is certain only if the text has merely grown, or has
		// stayed in a file of the same name.
		wasHere := j < len(own) || d.File == m.file.Handover.heir || d.File == parkedName(m.file.Name)
		isSure := before[j].isWithin(now[i]) || j < len(own) && !m.isAnother ||
			wasHere && before[j].similarity(now[i]) >= minNearlyEqual
		if j < len(own) {
			m.bindOwn(r, d, isSure)
		} else {
			m.bind(r, d, isSure) // it isn't taken over, because a later file may have its very text
		}
	}
	return nil
}

// readOwnWords sets the boilerplate, and the words of the open arrivals up to a position.
func (m *matcher) readOwnWords(last int) {
	var sample []shingles
	position := 0
	for doc, err := range m.file.Documents {
		if r := m.arrivals[position]; r != nil && !r.isMatched && position <= last {
			r.words = shinglesOf(doc.Texts())
		}
		if err == nil && len(sample) < sampleSize {
			sample = append(sample, shinglesOf(doc.Texts()))
		}
		position++
	}
	m.boilerplate = boilerplateOf(sample)
	m.hasSample = len(sample) > 1
}

// areAlike reports whether a text has most of a stored one and little else, or all its words and not much more.
func (m *matcher) areAlike(before, now shingles) bool {
	shared, similarity := before.shared(now), before.similarity(now)
	if shared > fewShingles && similarity >= minAlike/2 && before.isWithin(now) {
		return true
	}
	return similarity >= minAlike && (shared >= minSharedAlone || shared >= fewShingles && m.hasSample)
}

// pairClosest returns for each of n texts the one of m others that has the highest score with it, and with no other.
// It is -1 where there is none, or the score is 0.
func pairClosest(n, m int, score func(i, j int) float64) []int {
	partners := make([]int, n)
	for i := range partners {
		best := bestOf(m, func(j int) float64 { return score(i, j) })
		if best >= 0 && bestOf(n, func(other int) float64 { return score(other, best) }) != i {
			best = -1
		}
		partners[i] = best
	}
	return partners
}

// bestOf returns the index below n with the highest positive score, or -1 if there is no single one.
func bestOf(n int, score func(int) float64) int {
	best, highest := -1, 0.0
	for i := range n {
		if s := score(i); s > highest {
			best, highest = i, s
		} else if s == highest {
			best = -1
		}
	}
	return best
}

// matchPlaces applies rule 4.
func (m *matcher) matchPlaces() {
	for _, t := range m.tables {
		m.number(t)
	}
	if m.isAnother {
		return
	}
	for _, r := range m.all {
		if !r.isNumbered && r.donor == nil {
			m.bindByID(r, sameID|sameOwner)
		}
	}
	for _, r := range m.all {
		// A row has got another owner if its former owner's goes. An id that several owners use doesn't tell whose.
		mayBeNew := r.hasOwnID && m.Options.IDsPerOwner && !m.Sync
		if !r.isNumbered && !r.isMatched && !mayBeNew && len(m.find(m.ownFile, sameID, r.traits)) == 1 {
			m.bindByID(r, sameID)
		}
	}
}

// bindInPlace applies rule 4 to a numbered row that takes the number of a stored one. Unless a known row follows it,
// it may as well have been appended after the other was deleted.
func (m *matcher) bindInPlace(r *arrival, d *stored, isEnclosed bool) {
	if r.isMatched || m.isAnother || d.added == nil {
		return
	}
	before, now := d.words.without(m.boilerplate), r.words.without(m.boilerplate)
	hasGrown := len(before) > fewShingles && before.isWithin(now)
	isSure := r.words != nil && (hasGrown || before.similarity(now) >= minEditInPlace)
	isUnrelated := !isEnclosed && min(len(before), len(now)) > fewShingles && before.similarity(now) < minRelated
	if isSure || !isUnrelated {
		m.bind(r, d, isSure)
	}
}

// additionsFor returns what users have added to the text of an entry.
func (a *attempt) additionsFor(e *entry) *additions {
	d, donor := e.former, cmp.Or(e.arrival, &arrival{}).donor
	// If judge has let the entry replace a document that its id has revealed, that is its predecessor. It may be the
	// donor, read again. The write has the condition of that later reading, so it must have its additions too.
	if d != nil && d.isUnlisted && !a.isForeign[d] && (donor == nil || donor.key == d.key) {
		return d.added.merge(e.arrival.additions(donor))
	}
	return e.arrival.additions(nil)
}

// heirsOf applies rule 2 to documents that are about to be deleted. It returns the additions for each document that is
// the only one with such a text. That finds a renamed file which was stored without a Handover.
func (s *Source) heirsOf(donors []*stored, staying *storedFile) map[*stored]*additions {
	heirs := map[*stored]*additions{}
	for _, d := range donors {
		if found := s.find(staying, sameText|sameOwner, s.traitsOf(d)); len(found) == 1 {
			heirs[found[0]] = heirs[found[0]].merge(d.added)
		}
	}
	return heirs
}

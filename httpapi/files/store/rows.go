package store

import (
	"bytes"
	"cmp"
	"context"
	"hash/crc32"
	"math/bits"
	"slices"
	"strconv"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The parser numbers rows without ids by their positions. If they were stored under those numbers, an inserted row
// would move every later text to another document, away from its additions, its owner and its times. So a row keeps
// the number of the stored row that has its content. Of the others, a row between the same neighbours is an edit, as in
// a diff, and the rest get unused numbers.

// row is a numbered row of the file.
type row struct {
	// id is "" at the positions of other documents.
	id          string
	former      *stored
	rank        float64
	isUnrelated bool
}

// splitNumber divides an id such as faq.csv:7 after its colon. The number is 0 for any other id.
func splitNumber(id string) (stem string, number int) {
	at := strings.LastIndexByte(id, ':') + 1
	number, err := strconv.Atoi(id[at:])
	if at == 0 || err != nil || number < 0 {
		return "", 0
	}
	return id[:at], number
}

// isNumbered reports whether a document's id is its position in its file. The sections of a long text have such ids
// too, but must stay in their order.
func (s *Source) isNumbered(doc *files.Document) bool {
	stem, number := splitNumber(doc.First.ID)
	if number == 0 || doc.Exported || stem != s.Options.Prefix+doc.Path+":" {
		return false
	}
	metadata := doc.First.Metadata
	isSection := bytes.Contains(metadata, []byte(`"path"`)) && string(FieldsOf(metadata)["path"]) != "" &&
		string(FieldsOf(metadata)["format"]) == `"text"`
	return !isSection
}

// rankOf returns the place of a stored row in the order of its file.
func rankOf(d *stored) float64 {
	_, number := splitNumber(d.plainID())
	return cmp.Or(d.rank, float64(number))
}

// table has the numbered rows of one path. An archive may have several.
type table struct {
	stem string
	// stored is in the order of the ranks, and index is its inverse.
	stored  []*stored
	index   map[*stored]int
	isTaken map[*stored]bool
	highest int
	rows    []tableRow
}

// tableRow is a row of the file while it is matched.
type tableRow struct {
	position int
	// hashes has the keys by which a stored row is sought, the closest match first.
	hashes [3]string
	words  wordSet
	former *stored
}

func (s *Source) rowHashes(doc, text string, owner snippet.Owner) [3]string {
	if s.OwnersToken {
		owner = snippet.Owner{}
	}
	return [3]string{doc, text + ownerName(owner), text}
}

// numberRows sets a.rows.
func (a *attempt) numberRows(ctx context.Context) error {
	tables := map[string]*table{}
	var needTexts []*stored
	for _, d := range a.own {
		stem, number := splitNumber(d.plainID())
		// Only an upload reports Result.Replaced, and a read for each file would slow down the sync of a folder.
		if number > 0 || !a.Options.InFolder {
			needTexts = append(needTexts, d)
		}
		if number == 0 || a.holders[a.Options.KeyOf(d.plainID(), d.owner)] != d {
			continue
		}
		if tables[stem] == nil {
			tables[stem] = &table{stem: stem}
		}
		t := tables[stem]
		t.stored = append(t.stored, d)
		t.highest = max(t.highest, number)
	}
	if err := a.readTexts(ctx, needTexts); err != nil || len(tables) == 0 {
		return err
	}
	position := 0
	for doc, err := range a.file.Documents {
		if stem, _ := splitNumber(doc.First.ID); err == nil && tables[stem] != nil && a.isNumbered(doc) {
			texts := doc.Texts()
			r := tableRow{position: position, words: wordsOf(texts)}
			r.hashes = a.rowHashes(a.docHash(doc), textHash(texts), a.ownerOf(doc))
			tables[stem].rows = append(tables[stem].rows, r)
		}
		position++
	}
	a.rows = make([]row, position)
	for _, t := range tables {
		a.matchContents(t)
		if err := a.fillGaps(ctx, t); err != nil {
			return err
		}
	}
	return nil
}

// matchContents finds the stored rows that have the content of the table's rows.
func (a *attempt) matchContents(t *table) {
	slices.SortStableFunc(t.stored, func(x, y *stored) int { return cmp.Compare(rankOf(x), rankOf(y)) })
	t.index = make(map[*stored]int, len(t.stored))
	t.isTaken = make(map[*stored]bool, len(t.stored))
	for i, d := range t.stored {
		t.index[d] = i
	}
	for closeness := range len(tableRow{}.hashes) {
		free := map[string][]*stored{}
		for _, d := range t.stored {
			if !t.isTaken[d] {
				hash := a.rowHashes(d.doc, d.text, d.owner)[closeness]
				free[hash] = append(free[hash], d)
			}
		}
		for i := range t.rows {
			r := &t.rows[i]
			if found := free[r.hashes[closeness]]; r.former == nil && len(found) > 0 {
				r.former = found[0]
				t.isTaken[r.former] = true
				free[r.hashes[closeness]] = found[1:]
			}
		}
	}
}

// fillGaps gives each of the table's rows its id. A gap is a run of rows that matchContents hasn't found.
func (a *attempt) fillGaps(ctx context.Context, t *table) error {
	// If no row is the same, the table has got other columns, or another table has taken its name. Its rows take the
	// numbers, but the additions only if their words show that they are the same rows.
	isAnother := len(t.isTaken) == 0 && len(t.stored) > 1
	var words map[string]wordSet
	if isAnother {
		withAdditions := slices.DeleteFunc(slices.Clone(t.stored), func(d *stored) bool { return d.added == nil })
		var err error
		if words, err = a.readWords(ctx, withAdditions); err != nil {
			return err
		}
	}
	next := 0     // the index of the stored row after the last one that was matched
	before := 0.0 // the rank of that matched row
	for rows := t.rows; len(rows) > 0; {
		size := slices.IndexFunc(rows, func(r tableRow) bool { return r.former != nil })
		if size == 0 {
			d := rows[0].former
			a.rows[rows[0].position] = row{id: d.id(), former: d, rank: d.rank}
			next, before = t.index[d]+1, rankOf(d)
			rows = rows[1:]
			continue
		}
		after := 0.0
		if size < 0 {
			size = len(rows)
		} else {
			after = max(rankOf(rows[size].former), before+0x1p-20)
		}
		edited := t.stored[next:]
		if end := slices.IndexFunc(edited, func(d *stored) bool { return t.isTaken[d] }); end >= 0 {
			edited = edited[:end]
		}
		if !isAnother && len(edited) != size {
			var err error
			if edited, err = a.pairEdits(ctx, rows[:size], edited); err != nil {
				return err
			}
		}
		for i, r := range rows[:size] {
			if i < len(edited) && edited[i] != nil {
				d := edited[i]
				t.isTaken[d] = true
				isUnrelated := isAnother && !r.words.overlaps(words[d.key])
				a.rows[r.position] = row{id: d.id(), former: d, rank: d.rank, isUnrelated: isUnrelated}
				before = rankOf(d)
				continue
			}
			t.highest++
			added := row{id: t.stem + strconv.Itoa(t.highest)}
			if after != 0 { // at the end of the table, the number gives the order
				before += (after - before) / float64(size-i+1)
				added.rank = before
			}
			a.rows[r.position] = added
		}
		rows = rows[size:]
	}
	return nil
}

// maxPairs bounds the comparisons in one gap.
const maxPairs = 10_000

// pairEdits returns the earlier version of each row of a gap, or nil, if rows were also inserted or deleted there. The
// order alone can't tell them apart, so where additions are at stake, each row must share more words with its earlier
// version than either does with any other.
func (a *attempt) pairEdits(ctx context.Context, rows []tableRow, candidates []*stored) ([]*stored, error) {
	var inOrder []*stored
	if len(rows) > len(candidates) { // most often, the further rows are appended
		inOrder = candidates
	}
	hasAdditions := func(d *stored) bool { return d.added != nil }
	if len(rows)*len(candidates) > maxPairs || !slices.ContainsFunc(candidates, hasAdditions) {
		return inOrder, nil
	}
	words, err := a.readWords(ctx, candidates)
	if err != nil {
		return nil, err
	}
	similarity := func(row, candidate int) float64 {
		return rows[row].words.similarity(words[candidates[candidate].key])
	}
	var paired []*stored
	for i := range rows {
		best := bestOf(len(candidates), func(candidate int) float64 { return similarity(i, candidate) })
		if best >= 0 && bestOf(len(rows), func(row int) float64 { return similarity(row, best) }) == i {
			paired = append(paired, make([]*stored, i-len(paired))...)
			paired = append(paired, candidates[best])
		}
	}
	if paired == nil {
		return inOrder, nil
	}
	return paired, nil
}

// readWords returns the words of stored rows, by their keys.
func (s *Source) readWords(ctx context.Context, docs []*stored) (map[string]wordSet, error) {
	keys := make([]string, len(docs))
	for i, d := range docs {
		keys[i] = d.key
	}
	words := map[string]wordSet{}
	return words, s.read(ctx, keys, true, func(doc *Document) { words[doc.Key] = wordsOf(doc.Texts) })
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

// wordSet is a Bloom filter of the first words of a row, with one hash function.
type wordSet [4]uint64

func wordsOf(texts []string) (set wordSet) {
	const enough = 100 // more would fill the set
	n := 0
	for word := range strings.FieldsSeq(strings.Join(texts[:min(len(texts), 2)], " ")) {
		bit := uint8(crc32.ChecksumIEEE([]byte(word)))
		set[bit/64] |= 1 << (bit % 64)
		if n++; n == enough {
			break
		}
	}
	return set
}

// shared counts the words that two sets have in common.
func (s wordSet) shared(other wordSet) (n int) {
	for i := range s {
		n += bits.OnesCount64(s[i] & other[i])
	}
	return n
}

func (s wordSet) size() int { return s.shared(s) }

// similarity is the Jaccard index.
func (s wordSet) similarity(other wordSet) float64 {
	both := s.shared(other)
	return float64(both) / float64(max(s.size()+other.size()-both, 1))
}

// isEditOf reports whether two texts have most of their words in common. Short ones may do so by chance.
func (s wordSet) isEditOf(other wordSet) bool {
	const most, enough = 0.6, 10
	return s.shared(other) >= enough && s.similarity(other) >= most
}

// overlaps reports whether one set has nearly all words of the other, as a row has after a column is added.
func (s wordSet) overlaps(other wordSet) bool {
	const nearlyAll = 0.8
	return float64(s.shared(other)) >= nearlyAll*float64(max(min(s.size(), other.size()), 1))
}

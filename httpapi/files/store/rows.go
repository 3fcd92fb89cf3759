package store

import (
	"bytes"
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files"
)

// The parser numbers rows without ids by their positions. If they were stored under those numbers, an inserted row
// would move every later text to another document, away from its owner and its times. So a row keeps the number of its
// predecessor (match.go). The others take the numbers of the stored rows between the same neighbours, as in a diff, or
// else unused ones.

// row is the place of a numbered row in its table.
type row struct {
	// former is the stored row whose number this row takes. If there is none, newID is this row's id.
	former *stored
	newID  string
	rank   float64
}

// splitNumber divides an id such as faq.csv:7 after its colon. The number is 0 for any other id.
func splitNumber(id string) (stem string, number int) {
	at := strings.LastIndexByte(id, ':') + 1
	if at == 0 {
		return "", 0
	}
	number, err := strconv.Atoi(id[at:])
	if err != nil || number < 0 {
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

// inRowOrder returns a copy of the documents, sorted by their ranks.
func inRowOrder(docs []*stored) []*stored {
	docs = slices.Clone(docs)
	slices.SortStableFunc(docs, func(x, y *stored) int { return cmp.Compare(rankOf(x), rankOf(y)) })
	return docs
}

// table contains the numbered rows of one path. An archive may contain several tables.
type table struct {
	stem string
	// stored is sorted by rank, and index maps each of its rows to the position there.
	stored  []*stored
	index   map[*stored]int
	highest int
	rows    []*arrival
}

func (t *table) contains(d *stored) (found bool) {
	if t != nil {
		_, found = t.index[d]
	}
	return found
}

// storedTables returns the file's stored tables by their stems. It sorts a.own, so that equal rows match in order.
func (a *attempt) storedTables() map[string]*table {
	tables := map[string]*table{}
	a.own = inRowOrder(a.own)
	for _, d := range a.own {
		stem, number := splitNumber(d.plainID())
		if number == 0 || a.holders[a.Options.KeyOf(d.plainID(), d.owner)] != d {
			continue
		}
		if tables[stem] == nil {
			tables[stem] = &table{stem: stem, index: map[*stored]int{}}
		}
		t := tables[stem]
		t.index[d] = len(t.stored)
		t.stored = append(t.stored, d)
		t.highest = max(t.highest, number)
	}
	return tables
}

// number gives each of the table's rows its number. Each round of the loop handles one row with a predecessor, or a
// whole run of rows without one.
func (m *matcher) number(t *table) {
	isKnown := func(r *arrival) bool { return r.former != nil }
	isAllNew := !slices.ContainsFunc(t.rows, isKnown)
	isReplaced := map[*stored]bool{}
	isUsed := func(d *stored) bool { return isReplaced[d] || !m.isFree(d) && m.successors[d].former == d }
	next := 0     // the index of the stored row after the last known one
	before := 0.0 // the rank of that known row
	for rows := t.rows; len(rows) > 0; {
		size := slices.IndexFunc(rows, isKnown)
		if size == 0 {
			d := rows[0].former
			rows[0].rank = d.rank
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
		replaced := t.stored[next:]
		if end := slices.IndexFunc(replaced, isUsed); end >= 0 {
			replaced = replaced[:end]
		}
		if size < len(replaced) && !isAllNew { // rows were deleted too, so the order can't tell which are edited
			replaced = nil
		}
		for i, r := range rows[:size] {
			// A labelled row keeps its number to itself, because another file may still claim it.
			if i < len(replaced) && !hasLabels(replaced[i]) {
				d := replaced[i]
				isReplaced[d] = true
				r.former, r.rank = d, d.rank
				before = rankOf(d)
				continue
			}
			t.highest++
			r.newID = t.stem + strconv.Itoa(t.highest)
			if after != 0 { // at the end of the table, the number gives the order
				before += (after - before) / float64(size-i+1)
				r.rank = before
			}
		}
		rows = rows[size:]
	}
}

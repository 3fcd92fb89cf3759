package store

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A label is a metadata field or an expiry that a user has added to an imported document. It may grant access or
// restrict it, so an import never guesses which text it belongs to (S3). The rules are:
//
//  1. Labels stay with a file's name, or with a row's own id, through any edit.
//  2. They follow an equal document that newly arrives for the same owner, if their own file no longer contains it.
//  3. Otherwise the import asks. It refuses a file that brings a new text while a labelled document is about to be
//     deleted, and a file for which rules 1 and 2 give several answers.
//  4. Source.DropAdded answers that question: the file is stored without those labels.

// maxNamed is how many documents a message names.
const maxNamed = 10

// LabelError is the cause of a FileError if rule 3 refuses the file.
type LabelError struct {
	// IDs names up to maxNamed labelled documents. HasMore is set if there may be further ones.
	IDs     []string
	HasMore bool
}

func (e *LabelError) Error() string { return e.Advise("--drop-added") }

// Advise returns the message for a caller whose option has this name.
func (e *LabelError) Advise(option string) string {
	return fmt.Sprintf("it is unclear whether the metadata or expiry that was added to %s belongs to a text of this "+
		"file. Rename and edit in separate syncs, give the rows ids, or delete the old documents. To go on without "+
		"what was added, use %s", quoteIDs(e.IDs, e.HasMore), option)
}

func quoteIDs(ids []string, hasMore bool) string {
	var quoted []string
	for _, id := range ids[:min(len(ids), maxNamed)] {
		quoted = append(quoted, fmt.Sprintf("%.200q", id))
	}
	if hasMore || len(ids) > maxNamed {
		quoted = append(quoted, "further documents")
	}
	return strings.Join(quoted, ", ")
}

func hasLabels(d *stored) bool { return d.labels != nil }

func haveSameLabels(x, y *stored) bool { return x == y || x.labels.String() == y.labels.String() }

// labelsFor merges the labels of an entry's predecessors. It leaves out contested predecessors, and the one in except.
func (a *attempt) labelsFor(e *entry, except *stored) (added *labels) {
	for _, d := range a.labelledPredecessors(e) {
		switch {
		case d == except || a.contested[d]:
		case d.File == a.file.Handover.giver: // a rename changes no field, so any further field is a label
			added = added.merge(d.labels)
		default:
			added = added.merge(d.labels.certain())
		}
	}
	return added
}

// labelledPredecessors returns the stored documents whose labels an entry inherits.
func (a *attempt) labelledPredecessors(e *entry) (docs []*stored) {
	if e.arrival != nil {
		docs = e.arrival.labelled
	}
	d := e.former
	if d == nil || !d.isUnlisted || a.isForeign[d] {
		return docs
	}
	// lookUp has found d by the entry's id, and match may have seen an older copy of the same document. The write is
	// conditional on the revision of d, so the labels must come from d too.
	if i := slices.IndexFunc(docs, func(other *stored) bool { return other.key == d.key }); i >= 0 {
		if a.contested[docs[i]] {
			return docs
		}
		docs = slices.Delete(slices.Clone(docs), i, i+1)
	}
	if hasLabels(d) {
		docs = append([]*stored{d}, docs...)
	}
	return docs
}

// noteLabels adds to the findings what rule 3 must know of an entry.
func (a *attempt) noteLabels(e *entry, f *findings) {
	// The listing lacked this labelled row, so match couldn't compare its text. Its number alone is no reason to keep
	// its labels.
	if d := e.former; d != nil && d.isUnlisted && hasLabels(d) && !a.isForeign[d] && !e.isCurrent &&
		a.isNumbered(e.parsed) && d.text != textHash(e.parsed.Texts()) {
		a.contested[d] = true
	}
	for _, d := range a.labelledPredecessors(e) {
		if !e.isCurrent && d.File != a.file.Handover.giver && d.labels.isDoubtLostIn(e.parsed) {
			f.doubted = append(f.doubted, d)
		}
	}
	isNew := e.former == nil
	if r := e.arrival; r != nil {
		if r.hasOwnID && !r.isSettled && !e.isCurrent {
			f.rowTexts[r.hash(sameText|sameOwner)] = true
		}
		isNew = !r.isKnown && (isNew || r.isNumbered)
	}
	if !isNew {
		return
	}
	if a.isOneText(a.file.Name, a.own) && a.Options.IsNamedAfter(e.id, a.file.Name) && !a.isNumbered(e.parsed) {
		return // a long text that gains a continuation is edited, not new
	}
	if a.bringsOwnID(e.parsed) {
		f.hasNewID[a.comparedOwner(e.owner)] = true
	} else {
		f.hasNewText[a.comparedOwner(e.owner)] = true
	}
}

// mayHaveNewVersion reports whether the file may contain an edited version of a labelled document that is going.
func (a *attempt) mayHaveNewVersion(d *stored, f *findings) bool {
	owner := a.comparedOwner(d.owner)
	switch {
	case f.hasNewText[owner]:
		return true
	case f.rowTexts[a.traitsOf(d).hash(sameText|sameOwner)]: // the row may just have been given another id
		return true
	case a.hasOwnID(d): // a row with another id and another text is another row
		return false
	}
	// The file may be d's table, now with ids. If it is another stored table, a new id is an ordinary insert.
	return f.hasNewID[owner] && (a.isOwn[d] || len(a.own) == 0)
}

// ask applies rules 3 and 4. It sets a.question, or counts the documents whose labels are dropped.
func (a *attempt) ask(f *findings) {
	h := &a.file.Handover
	asked := slices.Concat(f.doubted, slices.Collect(maps.Keys(a.contested)))
	for _, d := range a.own {
		// If the file was renamed, its heir contains all its former texts, and asks about them.
		if a.left[d] == leftGone && h.heir == "" && !a.contested[d] && a.mayHaveNewVersion(d, f) {
			asked = append(asked, d)
		}
	}
	if a.DropAdded {
		for _, d := range asked { // count only what this file overwrites or deletes; DeleteMissing counts the rest
			isDonor := a.successors[d] != nil && a.successors[d].donor == d
			if isDonor || a.claimed[d] || d.isUnlisted || a.isOwn[d] && !h.isShared {
				a.dropped++
			}
		}
		return
	}
	asked = append(asked, a.askAboutOthers(f)...)
	// A file that might come from any missing one must also ask about those that its handover had no room to name.
	hasMore := a.Sync && h.isIncomplete && (len(f.hasNewText) > 0 || len(f.hasNewID) > 0 && len(a.own) == 0)
	if len(asked) == 0 && !hasMore {
		return
	}
	var ids []string
	for _, d := range asked {
		ids = append(ids, d.id())
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	a.question = &LabelError{IDs: ids[:min(len(ids), maxNamed)], HasMore: hasMore || len(ids) > maxNamed}
}

// askAboutOthers returns the labelled documents of other files that are going, and may have a new version in this
// file. It stops once there are more than a message names.
func (a *attempt) askAboutOthers(f *findings) (asked []*stored) {
	if len(f.hasNewText)+len(f.hasNewID)+len(f.rowTexts) == 0 {
		return nil
	}
	giver := a.file.Handover.giver
	for _, other := range a.others {
		for _, d := range other.labelled() {
			isGoing := d.left == leftGone || other != a.marked && (a.Sync || isParked(d.File))
			mayBeHere := giver == "" || giver == d.File // a renamed file contains only the texts of its giver
			if isGoing && mayBeHere && a.successors[d] == nil && !a.contested[d] && a.mayHaveNewVersion(d, f) {
				asked = append(asked, d)
			}
			if len(asked) > maxNamed {
				return asked
			}
		}
	}
	return asked
}

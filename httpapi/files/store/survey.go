package store

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A labelled row may move from one changed table to another. The plan knows which files are missing, but not which rows
// a table has lost, because a node sees one file at a time. So the files tell each other, in three steps:
//
//  1. Each changed file with labels gets a first visit, the survey. It stores nothing, and only marks the labelled
//     documents that the file no longer contains, by setting Origin.Left.
//  2. Each file that may have gained a text looks at the marked documents. It takes one over, or asks (labels.go).
//  3. After all files are stored, DeleteMissing deletes the documents that are still marked as gone.

// The values of Origin.Left.
const (
	// leftGone marks a document that is to be deleted, and leftStale one that only a sync would delete.
	leftGone, leftStale = "gone", "stale"
	// leftReplaced marks a document whose file now contains another text, while its former text is in another file.
	leftReplaced = "replaced"
)

// goneRows follows a file's name in Plan.Missing, to stand for the file's documents that are marked as gone.
const goneRows = "//"

// addSurveys puts the surveys at the front of the plan, and sets Handover.isShared for the files that take part.
func (p *planner) addSurveys() {
	var shared, marking []int // indexes of Send
	for i, send := range p.plan.Send {
		if send.marks {
			marking = append(marking, i)
		}
		if send.marks || p.mayGainTexts(send.Path) {
			shared = append(shared, i)
		}
	}
	if len(marking) == 0 || len(shared) < 2 {
		return
	}
	for _, i := range shared {
		p.plan.Send[i].Handover.isShared = true
	}
	// Storing a file marks its documents too. So one file is stored right after the surveys, and needs none itself.
	// Choosing the largest one saves the most.
	first := -1
	for _, i := range marking {
		send := p.plan.Send[i]
		isFree := send.Handover.heir == "" && send.Handover.giver == ""
		if isFree && (first < 0 || send.Stored > p.plan.Send[first].Stored) {
			first = i
		}
	}
	var front []Send
	for _, i := range marking {
		survey := p.plan.Send[i]
		survey.Handover.isSurvey = true
		if i != first {
			front = append(front, survey)
		}
		if p.Confirmed == nil { // a client makes the call that deletes only if something is missing
			p.plan.Missing[survey.Path+goneRows] = 0
		}
	}
	if first >= 0 {
		front = append(front, p.plan.Send[first])
		p.plan.Send = slices.Delete(p.plan.Send, first, first+1)
	}
	p.plan.Send = append(front, p.plan.Send...)
}

// confirmGoneRows lets the second plan delete the marked documents, unless a failed file may contain their texts.
func (p *planner) confirmGoneRows() {
	if p.failedArrival() != "" {
		return
	}
	failed := setOf(p.Failed)
	for name := range p.Confirmed {
		if file, isRows := strings.CutSuffix(name, goneRows); isRows && !failed[file] {
			p.plan.Missing[name] = 0
		}
	}
}

// pruneGoneRows removes the files from Missing that turned out to have lost no labelled document. If nothing else is
// missing, that saves the second plan.
func (p *Plan) pruneGoneRows() {
	maps.DeleteFunc(p.Missing, func(name string, _ uint64) bool {
		file, isRows := strings.CutSuffix(name, goneRows)
		return isRows && len(p.byFile[file].gone()) == 0
	})
}

// mark brings Origin.Left of the file's documents up to date, for the files that are stored after it.
func (a *attempt) mark(ctx context.Context) error {
	var changed []*stored
	for _, d := range a.own {
		if a.left[d] != d.left && hasLabels(d) && d.File != "" {
			changed = append(changed, d)
		}
	}
	for n, some := range slices.Collect(slices.Chunk(changed, maxPieceDocuments)) {
		step := Step{Name: a.stepName("mark", n), IsBookkeeping: true}
		for _, d := range some {
			var left any // null removes the mark
			if a.left[d] != "" {
				left = a.left[d]
			}
			step.Changes = append(step.Changes, d.patch(map[string]any{OriginField: map[string]any{"left": left}}))
		}
		outcome, err := a.Collection.Write(ctx, step)
		switch {
		case err != nil:
			return err
		case outcome.Refusal.isOutdated() && a.number < maxAttempts:
			return errOutdated
		case outcome.Refusal != nil:
			return &FileError{fmt.Errorf("mark the labelled documents that it lacks: %w", outcome.Refusal.Err)}
		}
		a.hasMarked = true
		// The later writes need the new revisions. If a user has changed the labels meanwhile, those writes must fail.
		err = a.reread(ctx, some, false, func(d *stored, doc *Document) {
			now := newStored(doc)
			d.left = a.left[d]
			if now.doc == d.doc && haveSameLabels(d, now) {
				d.revision = now.revision
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// markedIn returns the labelled documents that have Origin.Left.
func markedIn(byFile map[string]*storedFile) *storedFile {
	marked := &storedFile{}
	for _, f := range byFile {
		for _, d := range f.labelled() {
			if d.left != "" {
				marked.docs = append(marked.docs, d)
			}
		}
	}
	slices.SortFunc(marked.docs, func(x, y *stored) int { return strings.Compare(x.key, y.key) })
	return marked
}

// gone returns the labelled documents that are marked as gone. f may be nil.
func (f *storedFile) gone() []*stored {
	return slices.DeleteFunc(slices.Clone(f.labelled()), func(d *stored) bool { return d.left != leftGone })
}

package write

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/files/store"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// noEdits is the tag of a dry run that loses no edits.
const noEdits = "none"

// effect is what a dry run would do to one document.
type effect struct{ isStored, isPut, losesEdits bool }

// pretend records what a step of a dry run would do.
func (u *upload) pretend(ctx context.Context, step store.Step) (store.Outcome, error) {
	for _, c := range step.Changes {
		if c.Patch == nil {
			e := u.effects[c.Key] // a document that gets another owner is deleted first
			e.isStored = e.isStored || c.Revision != 0
			e.isPut = c.Put != nil
			u.effects[c.Key] = e
		}
	}
	lost, err := u.source.LostEdits(ctx, step)
	for _, key := range lost {
		e := u.effects[key]
		e.losesEdits = true
		u.effects[key] = e
	}
	return store.Outcome{Deleted: step.Deletions()}, err
}

// listEffects adds the effects of a dry run to u.result.
func (u *upload) listEffects() {
	r := &u.result
	r.EditsTag = u.editsTag()
	for _, key := range slices.Sorted(maps.Keys(u.effects)) {
		e, id := u.effects[key], snippet.Key(key).ID()
		switch {
		case e.isStored && e.isPut:
			r.WouldReplace = append(r.WouldReplace, id)
		case e.isStored:
			r.WouldDelete = append(r.WouldDelete, id)
		case e.isPut:
			r.WouldAdd = append(r.WouldAdd, id)
		}
		if e.losesEdits {
			r.WouldLoseEdits = append(r.WouldLoseEdits, id)
		}
	}
}

// editsTag returns a hash of the keys of the documents whose edits u.effects loses.
func (u *upload) editsTag() string {
	var lost []string
	for key, e := range u.effects {
		if e.losesEdits {
			lost = append(lost, key)
		}
	}
	if len(lost) == 0 {
		return noEdits
	}
	slices.Sort(lost)
	return fmt.Sprintf("%.12x", sha256.Sum256(fmt.Appendf(nil, "%+q", lost)))
}

// checkEditsTag repeats the client's dry run, and fails if the file would now lose other edits. It accepts a file that
// loses none, because that may be the retry of an upload that was applied.
func (u *upload) checkEditsTag(ctx context.Context, file store.File) error {
	file.Stored = func(*files.Document, bool) {}
	file.Failed = func(*files.Document, error) {}
	u.file.DryRun = true
	_, err := u.source.Store(ctx, &file)
	u.file.DryRun = false
	if _, isRefused := errors.AsType[*store.FileError](err); isRefused {
		u.effects = nil
		return nil // the upload reports the refusal, after it has marked the rows that have left the file
	}
	if tag := u.editsTag(); err == nil && tag != noEdits && tag != u.file.EditsTag {
		return errOtherEdits()
	}
	return err
}

// checkStep fails if a step would lose an edit that has come after checkEditsTag. A still later edit fails the step's
// own conditions.
//
// No dry run meets a quota, so none sees the documents of missing files that a step deletes for room. Their condition
// is the revision in the store.Handover.
func (u *upload) checkStep(ctx context.Context, step store.Step) error {
	lost, err := u.source.LostEdits(ctx, step)
	for _, key := range lost {
		if e, isSeen := u.effects[key]; isSeen && !e.losesEdits || u.effects == nil {
			return errOtherEdits()
		}
	}
	return err
}

func errOtherEdits() error {
	return apierr.New(wire.CodeRevisionMismatch, wire.ParamEditsTag,
		"the file would lose other edits than its dry run has named; repeat the dry run")
}

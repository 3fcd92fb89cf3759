package write

import (
	"context"
	"maps"
	"slices"

	"github.com/snipdb/snipdb/httpapi/files/store"
	"github.com/snipdb/snipdb/storage/snippet"
)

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

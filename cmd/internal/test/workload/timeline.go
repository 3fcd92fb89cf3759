package workload

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/snipdb/snipdb/httpapi/client"
)

// field is a part of a document that some writes set and others leave alone.
type field int

const (
	fieldTitle field = iota
	fieldContent
	fieldRest
	fieldModel
	fields
)

func (f field) String() string { return [...]string{"title", "text", "rest", "model"}[f] }

// creates reports whether the write creates the document if it is absent.
func (o *Op) creates() bool {
	switch o.Kind {
	case KindPut, KindCollPut, KindCreate, KindImport, KindPairWrite:
		return true
	}
	return false
}

// deletes reports whether the document is gone after the write.
func (o *Op) deletes() bool {
	switch o.Kind {
	case KindDelete, KindDeleteOwner, KindPairDelete, KindCollDelete:
		return true
	}
	return false
}

// ChangesNothing reports whether the call is a deletion by owner that found
// nothing. It is acknowledged, and reveals that the document is absent.
func (o *Op) ChangesNothing() bool {
	return o.Outcome == OK && o.Deleted == 0 && (o.Kind == KindDeleteOwner || o.Kind == KindPairDelete)
}

// sets returns the new value of a field, or false if the write leaves it alone.
func (o *Op) sets(f field) (string, bool) {
	switch {
	case o.deletes():
		return "", true
	case o.Kind == KindCollPut:
		if f == fieldTitle {
			return o.Token, true
		}
		return "", true
	case o.creates():
		switch {
		case f == fieldModel && !o.Model:
			return "", true
		case f == fieldRest:
			return restOf(o.Token), true
		}
		return o.Token, true
	case o.Kind == KindPatch:
		return o.Token, f == fieldTitle
	case o.Kind == KindPutSnippet, o.Kind == KindPatchSnippet:
		if f == fieldModel {
			return "", true // new text takes the embedding away
		}
		return o.Token, f == fieldContent
	case o.Kind == KindEmbed, o.Kind == KindVector:
		return o.Token, f == fieldModel
	}
	return "", false
}

// isWrite reports whether the call changes a document or collection that is read.
func isWrite(o *Op) bool {
	return !o.IsRead() && (o.creates() || o.deletes() || isRegisterKind(o.Kind))
}

// timeline has the writes of one document by index. The revision of a document is
// the index of its last write, so this order is known.
type timeline struct {
	writes []*Op // acknowledged, by index
	// open are writes of unknown outcome, and those that may be applied again.
	open []opened
}

// opened is a write that may have been applied at any index above after, the
// highest that was acknowledged when it was sent.
type opened struct {
	*Op
	after uint64
}

func timelines(ops []*Op) map[string]*timeline {
	all := map[string]*timeline{}
	known := newAcked(ops, func(o *Op) bool { return !o.IsRead() || o.Level == client.LevelLinearizable })
	for _, o := range ops {
		if !isWrite(o) || o.ChangesNothing() || o.Outcome != OK && o.Outcome != Unknown {
			continue
		}
		t := all[o.Key]
		if t == nil {
			t = &timeline{}
			all[o.Key] = t
		}
		if o.Outcome == OK {
			t.writes = append(t.writes, o)
		}
		if o.Outcome == Unknown || o.Again {
			t.open = append(t.open, opened{o, known.before(o.Call)})
		}
	}
	for _, t := range all {
		slices.SortFunc(t.writes, func(a, b *Op) int { return cmp.Compare(a.Index, b.Index) })
	}
	return all
}

// upTo returns the acknowledged writes up to an index.
func (t *timeline) upTo(index uint64) []*Op {
	if t == nil {
		return nil
	}
	return t.writes[:sort.Search(len(t.writes), func(i int) bool { return t.writes[i].Index > index })]
}

// last returns the last acknowledged write up to an index, or nil.
func (t *timeline) last(index uint64) *Op {
	writes := t.upTo(index)
	if len(writes) == 0 {
		return nil
	}
	return writes[len(writes)-1]
}

// writer is a write that may have produced the value that a read shows in a
// field.
type writer struct {
	*Op
	// It was applied at an index between from and to, inclusive.
	from, to uint64
	open     bool
}

// writers returns the writes that may have produced the value of a field at
// revision rev: the last acknowledged one that sets it, and those of unknown
// outcome that may have come later.
func (t *timeline) writers(f field, value string, rev uint64, read *Op) (found []writer) {
	last := uint64(0)
	writes := t.upTo(rev)
	for _, write := range slices.Backward(writes) {
		if made, sets := write.sets(f); sets {
			last = write.Index
			if made == value && !write.deletes() {
				found = append(found, writer{write, last, last, false})
			}
			break
		}
	}
	for _, o := range t.openUntil(read) {
		made, sets := o.sets(f)
		if from := max(last, o.after) + 1; sets && made == value && !o.deletes() && from <= rev {
			found = append(found, writer{o.Op, from, rev, true})
		}
	}
	return found
}

// openUntil returns the open writes that were sent before a read returned.
func (t *timeline) openUntil(read *Op) (out []opened) {
	if t == nil {
		return nil
	}
	for _, o := range t.open {
		if o.Call < read.Return {
			out = append(out, o)
		}
	}
	return out
}

// explain returns why a read can't have seen what it saw, or "".
func (t *timeline) explain(o *Op) string {
	last := t.last(o.Index)
	seen := o.Seen
	switch {
	case seen == nil && (last == nil || last.deletes()):
		return ""
	case seen == nil:
		for _, open := range t.openUntil(o) {
			if open.deletes() && open.after < o.Index {
				return ""
			}
		}
		return fmt.Sprintf("it is absent, after %s %s at %d was acknowledged", last.Kind, last.Token, last.Index)
	case seen.Damage != "":
		return seen.Damage
	case seen.Revision > o.Index:
		return fmt.Sprintf("revision %d is of a later state", seen.Revision)
	case last != nil && seen.Revision < last.Index:
		return fmt.Sprintf("it shows revision %d, and misses %s %s at %d", seen.Revision, last.Kind, last.Token, last.Index)
	}
	return t.explainFields(o, last)
}

// explainFields checks each field against the last write that sets it, up to the
// revision that the read shows.
func (t *timeline) explainFields(o, last *Op) string {
	seen := o.Seen
	values := []string{
		fieldTitle:   seen.Title,
		fieldContent: seen.Content,
		fieldModel:   seen.Model,
		fieldRest:    seen.Rest,
	}
	switch {
	case seen.Titles:
		values = values[:fieldRest] // of two documents, see seePair
	case seen.Found:
		values = values[:fieldModel]
	}
	var choices [][]writer
	for f, value := range values {
		found := t.writers(field(f), value, seen.Revision, o)
		if len(found) == 0 {
			return fmt.Sprintf("revision %d has the %s %q, and should have that of %s",
				seen.Revision, field(f), value, t.lastSetter(field(f), seen.Revision))
		}
		choices = append(choices, found)
	}
	// A search does not show the model, which may be all that the last write
	// set.
	if !fits(choices, nil, seen.Revision, seen.Found || last != nil && last.Index == seen.Revision) {
		return fmt.Sprintf("no order of writes makes revision %d (title %s, text %s, model %s, rest %s)",
			seen.Revision, seen.Title, seen.Content, seen.Model, seen.Rest)
	}
	return ""
}

// lastSetter names the last acknowledged write that sets a field.
func (t *timeline) lastSetter(f field, rev uint64) string {
	writes := t.upTo(rev)
	for _, write := range slices.Backward(writes) {
		if _, sets := write.sets(f); sets {
			return fmt.Sprintf("%s %s at %d", write.Kind, write.Token, write.Index)
		}
	}
	return "no write"
}

// fits reports whether one writer can be chosen for each field so that some order
// of the writers produces what the read shows. made: an acknowledged write
// produced the revision. Otherwise one of the writers must have.
func fits(choices [][]writer, chosen []writer, rev uint64, made bool) bool {
	if len(chosen) == len(choices) {
		return made || slices.ContainsFunc(chosen, func(w writer) bool {
			return w.open && w.to == rev && w.visible(chosen)
		})
	}
	for _, w := range choices[len(chosen)] {
		if ordered(append(slices.Clone(chosen), w)) && fits(choices, append(slices.Clone(chosen), w), rev, made) {
			return true
		}
	}
	return false
}

// ordered reports whether each writer can come before the writers of the other
// fields that it sets too.
func ordered(chosen []writer) bool {
	for f, w := range chosen {
		for g, other := range chosen {
			if f == g || w.Op == other.Op {
				continue
			}
			_, over := w.sets(field(g))
			_, under := other.sets(field(f))
			if over && (under || w.from >= other.to) {
				return false
			}
		}
	}
	return true
}

// visible reports whether everything that the write sets is what the read shows.
func (w writer) visible(chosen []writer) bool {
	for f, other := range chosen {
		if _, sets := w.sets(field(f)); sets && other.Op != w.Op {
			return false
		}
	}
	return true
}

package store

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strconv"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A text may move to another file, and what users have added must follow it (S3). Only Plan sees the whole folder, so
// it tells each file where its texts may come from. A stored document that passes on its additions is called a donor.

// maxHandoverBytes bounds the paths in a Handover, which goes into a URL.
const maxHandoverBytes = 1500

// Handover is what one file may take from others.
type Handover struct {
	// leaving has files whose documents are going to be deleted. This file takes their ids, and deletes each document
	// together with writing its text, so that the text is never missing and never counts twice toward a quota.
	leaving []string
	// lending has changed files, from which texts may have moved here. Their additions are copied.
	lending []string
	// isRenamed is set if this file has the bytes of the one leaving file.
	isRenamed bool
	// gives is set if another file has this one's earlier bytes, and has taken its documents unless it has failed.
	// It may be a mere copy, so it comes first in lending, unless isRenamed is set.
	gives bool
	// parks is set in place of gives if files have swapped names, and this one is stored first.
	parks bool
	// isForced is set if the sync holds nothing back.
	isForced bool
	// spareUpTo is the highest revision of the leaving files, if their notes may make room at a quota, or else 0.
	spareUpTo uint64
	// tokens stands for leaving if the first release of format level 13 has made the plan.
	tokens string
}

type handoverFlag struct {
	line  string
	isSet *bool
}

func (h *Handover) flags() []handoverFlag {
	return []handoverFlag{{"renamed", &h.isRenamed}, {"gives", &h.gives}, {"parks", &h.parks}, {"forced", &h.isForced}}
}

// String encodes the handover with a line for each file and each flag.
func (h Handover) String() string {
	var lines []string
	for _, file := range h.leaving {
		lines = append(lines, "-"+file)
	}
	for _, file := range h.lending {
		lines = append(lines, "+"+file)
	}
	for _, flag := range h.flags() {
		if *flag.isSet {
			lines = append(lines, flag.line)
		}
	}
	if h.spareUpTo > 0 {
		lines = append(lines, "<"+strconv.FormatUint(h.spareUpTo, 10))
	}
	if len(lines) == 0 {
		return ""
	}
	return strings.Join(lines, "\n") + "\n"
}

// ParseHandover is the inverse of Handover.String. It ignores the lines that it doesn't know.
func ParseHandover(text string) (h Handover) {
	if !strings.HasSuffix(text, "\n") {
		return Handover{tokens: text}
	}
	for line := range strings.SplitSeq(text, "\n") {
		if file, ok := strings.CutPrefix(line, "-"); ok {
			h.leaving = append(h.leaving, file)
		} else if file, ok := strings.CutPrefix(line, "+"); ok {
			h.lending = append(h.lending, file)
		} else if number, ok := strings.CutPrefix(line, "<"); ok {
			if revision, err := strconv.ParseUint(number, 10, 64); err == nil {
				h.spareUpTo = revision
			}
		}
		for _, flag := range h.flags() {
			*flag.isSet = *flag.isSet || line == flag.line
		}
	}
	return h
}

func (h *Handover) isLeaving(file string) bool {
	return slices.Contains(h.leaving, file) || h.tokens != "" && strings.Contains(h.tokens, shortHash(file, 9)+".")
}

// spareDocuments returns the documents of missing notes that may be deleted early, to make room for this file. A
// table's rows and a document with additions may still be the donors of a later file.
func (a *attempt) spareDocuments() (spare []*stored) {
	h := &a.file.Handover
	mustStay := func(d *stored) bool {
		return d.revision > h.spareUpTo || !d.isTracked() || d.added != nil || a.claimed[d]
	}
	for _, file := range h.leaving {
		docs := a.byFile[file].documents()
		if a.Sync && files.IsOneDocument(file) && !slices.ContainsFunc(docs, mustStay) {
			spare = append(spare, docs...)
		}
	}
	return spare
}

// A donor is found by its text, or by the id that its file has given it.
func byText(hash string) string { return "text " + hash }
func byID(id string) string     { return "id " + id }

// ofOwner narrows a name from byText or byID to the documents of one owner.
func (s *Source) ofOwner(name string, owner snippet.Owner) string {
	if s.OwnersToken {
		return name
	}
	return name + "\n" + ownerName(owner)
}

// ownID returns a document's id without the path that qualifies it.
func (s *Source) ownID(id, file string) string {
	if own, ok := strings.CutPrefix(id, s.Options.Prefix+file+"#"); ok && !files.IsOneDocument(file) {
		return s.Options.Prefix + own
	}
	return id
}

// indexDonors builds f.donors.
func (s *Source) indexDonors(ctx context.Context, f *storedFile) error {
	if f == nil || f.donors != nil {
		return nil
	}
	if err := s.readTexts(ctx, f.docs); err != nil {
		return err
	}
	f.donors = map[string][]*stored{}
	for _, d := range f.docs {
		for _, name := range []string{byText(d.text), byID(s.ownID(d.plainID(), d.File))} {
			name = s.ofOwner(name, d.owner)
			f.donors[name] = append(f.donors[name], d)
		}
	}
	return nil
}

// donorSearch identifies a list of donors.
type donorSearch struct{ file, name string }

// takeDonor returns the next document of a file that is indexed under a name, and has no other successor; or nil.
func (a *attempt) takeDonor(file, name string, owner snippet.Owner) *stored {
	f := a.byFile[file]
	if f == nil {
		return nil
	}
	name = a.ofOwner(name, owner)
	search := donorSearch{file, name}
	for _, d := range f.donors[name][a.donorsTaken[search]:] {
		// The rows of a table may all have the same text, so the search doesn't start over.
		a.donorsTaken[search]++
		if !a.claimed[d] {
			return d
		}
	}
	return nil
}

// indexTwins builds a.twins. A stale document's successor may lack its suffix, or have another owner or another id.
func (a *attempt) indexTwins() {
	if !slices.ContainsFunc(a.stale, func(d *stored) bool { return d.added != nil }) {
		return
	}
	uses := map[string]int{}
	for _, d := range a.own {
		uses[a.ownID(d.plainID(), d.File)]++
	}
	a.twins = map[string]*additions{}
	for _, d := range a.stale {
		id := a.ownID(d.plainID(), d.File)
		names := []string{a.ofOwner(byText(d.text), d.owner)}
		if _, number := splitNumber(id); number == 0 {
			names = append(names, a.ofOwner(byID(id), d.owner), byText(d.text)+byID(id))
			if uses[id] == 1 { // an id that several owners use doesn't tell whose row has got the new owner
				names = append(names, byID(id))
			}
		}
		for _, name := range names {
			if d.added != nil {
				a.twins[name] = a.twins[name].merge(d.added)
			}
		}
	}
}

// indexMembers builds a.members. Plan doesn't look into an archive, so it can't see that its files have other names.
func (a *attempt) indexMembers(ctx context.Context) error {
	var members []*stored
	for _, d := range a.own {
		if _, number := splitNumber(d.plainID()); number == 0 && !files.IsOneDocument(d.File) {
			members = append(members, d)
		}
	}
	if !slices.ContainsFunc(members, func(d *stored) bool { return d.added != nil }) {
		return nil
	}
	if err := a.readTexts(ctx, members); err != nil {
		return err
	}
	a.members, a.arriving = map[string]*stored{}, map[string]bool{}
	for _, d := range members {
		if name := a.ofOwner(byText(d.text), d.owner); a.members[name] == nil || d.added != nil {
			a.members[name] = d
		}
	}
	return nil
}

// twinOf returns the additions of the stale documents that an entry succeeds, or nil.
func (a *attempt) twinOf(e *entry) *additions {
	if a.twins == nil {
		return nil
	}
	id := byID(a.ownID(e.id, a.file.Name))
	if twin := a.twins[a.ofOwner(id, e.owner)]; twin != nil || e.former != nil {
		return twin
	}
	text := byText(textHash(e.parsed.Texts()))
	ownText := a.ofOwner(text, e.owner)
	twin := cmp.Or(a.twins[id], a.twins[text+id], a.twins[ownText])
	delete(a.twins, ownText) // many rows may have this text
	return twin
}

// additionsFor returns what users have added to the text of an entry. donor is set if a document of a leaving file
// has that text, and is to be deleted.
func (a *attempt) additionsFor(e *entry, text string, twin *additions) (added *additions, donor *stored) {
	id := a.ownID(e.id, a.file.Name)
	if e.former != nil && !e.isUnrelated {
		added = e.former.added
	}
	added = added.merge(twin)
	// A row with an id of its own stays the same row, even if its text is that of another one now.
	if e.former != nil && (e.former.text == text || !a.isNamedAfter(e.id, e.parsed.Path)) {
		return added, nil
	}
	member := a.members[a.ofOwner(byText(text), e.owner)]
	if member != nil && e.parsed.Path != a.file.Name && a.isNamedAfter(e.id, e.parsed.Path) {
		if e.former != nil && a.arriving[e.former.text] { // its additions go along with its text
			return member.added, nil
		}
		return member.added.merge(added), nil
	}
	for _, file := range a.file.Handover.leaving {
		names := []string{byID(id), byText(text)}
		// An earlier reader may have made another text of the same bytes.
		suffix, isNamed := strings.CutPrefix(e.parsed.First.ID, a.Options.Prefix+a.file.Name)
		if isNamed && a.file.Handover.isRenamed {
			names = append(names, byID(a.Options.Prefix+file+suffix))
		}
		for _, name := range names {
			if donor := a.takeDonor(file, name, e.owner); donor != nil {
				a.claimed[donor] = true
				return donor.added, donor // the replaced document had another text, which takes its additions along
			}
		}
	}
	for _, file := range a.file.Handover.lending {
		if lender := a.takeDonor(file, byText(text), e.owner); lender != nil {
			return lender.added.merge(added), nil
		}
	}
	return added.merge(a.additionsInCopy(e)), nil
}

// readCopy sets a.copied.
func (a *attempt) readCopy(ctx context.Context) error {
	h := &a.file.Handover
	if !h.gives || len(h.lending) == 0 {
		return nil
	}
	docs := slices.Clone(a.byFile[h.lending[0]].documents())
	var err error
	a.copied, err = a.readWords(ctx, slices.DeleteFunc(docs, func(d *stored) bool { return d.added == nil }))
	return err
}

// additionsInCopy returns the additions that another file has taken along with this one's earlier bytes, if an entry
// is an edit of their text. The file was then copied, and not renamed.
func (a *attempt) additionsInCopy(e *entry) *additions {
	if len(a.copied) == 0 {
		return nil
	}
	file, id := a.file.Handover.lending[0], e.parsed.First.ID
	if suffix, isNamed := strings.CutPrefix(id, a.Options.Prefix+a.file.Name); isNamed {
		id = a.Options.Prefix + file + suffix
	}
	d := a.takeDonor(file, byID(id), e.owner)
	if d == nil || !wordsOf(e.parsed.Texts()).isEditOf(a.copied[d.key]) {
		return nil
	}
	return d.added
}

// parkedName returns the name under which a file's documents wait for their successor. No real file can have it, so
// it is missing in every plan, and a later sync finishes an interrupted swap.
func parkedName(file string) string { return file + "/" }

// park moves the file's documents with additions out of its way. It is atomic for each document.
func (a *attempt) park(ctx context.Context) (*Refusal, error) {
	var keys []string
	for _, d := range a.own {
		if d.added != nil {
			keys = append(keys, d.key)
		}
	}
	var changes []Change
	err := a.read(ctx, keys, true, func(doc *Document) {
		d, fields := newStored(doc), decodeFields(doc.Metadata)
		o := originIn(fields, d.id(), d.owner)
		if o.For == "" {
			o.completeEarlier(doc, fields)
		}
		o.File = parkedName(a.file.Name)
		id := d.id()
		if a.isNamedAfter(d.plainID(), a.file.Name) {
			id = files.FitID(id + "~moving")
		}
		if o.For != "" {
			o.For = o.bindingTo(id, d.owner)
		}
		if id == d.id() {
			patch := d.deletion()
			patch.Patch = reencode(map[string]Origin{OriginField: o})
			changes = append(changes, patch)
			return
		}
		fields[OriginField] = json.RawMessage(reencode(o))
		parked := files.NewDocument(id, d.owner, doc.Title, reencode(fields), doc.Texts)
		parked.First.ExpiresAt = files.OptionalTime(doc.ExpiresAt)
		changes = append(changes, d.deletion(), Change{Key: a.Options.KeyOf(id, d.owner), Put: parked})
	})
	for n := 0; err == nil && len(changes) > 0; n++ {
		size := min(len(changes), maxPieceDocuments)
		if changes[size-1].IsDeletion() { // its put follows
			size++
		}
		var outcome Outcome
		outcome, err = a.Collection.Write(ctx, Step{Name: a.stepName("park", n), Changes: changes[:size]})
		if outcome.Refusal != nil {
			return outcome.Refusal, err
		}
		changes = changes[size:]
	}
	return nil, err
}

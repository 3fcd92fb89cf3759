package store

import (
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/storage/snippet"
)

// maxSeenKeys bounds the memory for finding ids that occur twice in a file. Beyond it, a repeated id fails its write.
const maxSeenKeys = 1 << 20

// errMoreFound restarts the first pass, because it has found documents of the file that the listing lacked.
var errMoreFound = errors.New("the file has further documents")

// comparison is the result of the first pass.
type comparison struct {
	// place is what the file's documents have in common.
	place Place
	// own lists the stored documents of the file's earlier version.
	own   []*stored
	isOwn map[*stored]bool
	// holders maps the key that the parser gives to a document to the stored document that it may replace.
	holders map[string]*stored
	// isForeign is the set of holders that the file hasn't written, and replaces only on request.
	isForeign map[*stored]bool
	// qualified is the set of keys that other files of the folder use. This file's rows get the id PATH#ID instead.
	qualified map[string]bool
	matching
	// repeated maps the positions that are left out, because their id occurs twice, to the error to report. That error
	// is nil if a later line simply wins.
	repeated map[int]error

	// claimed is the set of stored documents that an entry replaces or keeps. stale lists those that are to be deleted.
	claimed map[*stored]bool
	stale   []*stored
	// left maps the labelled documents in own to the value that their Origin.Left should get.
	left map[*stored]string
	// question is set if rule 3 in labels.go refuses the file. dropped counts the documents that lose labels instead.
	question *LabelError
	dropped  int
	// hasSameBytes is set if the stored documents were made of the same bytes, and isUnchanged if the options and the
	// reader were the same too. hasNewReader is set if only the reader differs.
	hasSameBytes, isUnchanged, hasNewReader bool
	// sum is the new Origin.Sum, and sumAt is the position of the document that gets it.
	sum   string
	sumAt int
}

// entry is a document of the file.
type entry struct {
	parsed   *files.Document
	position int

	// The fields below are set by resolve.
	id, key string
	owner   snippet.Owner
	hash    string
	rank    float64
	// former is the stored document that this one replaces, or nil. It may have another owner, and so another key.
	former *stored
	// arrival is nil if match hasn't sought a predecessor.
	arrival *arrival
	// isCurrent is set if former is up to date, apart from its origin.
	isCurrent bool

	// changes store the document. The last one is about the document itself.
	changes []Change
	// canWait is set if the changes only update the origin, so the document counts as stored even if they are refused.
	canWait bool
	// isReplacing is set if the changes overwrite another text, and isCorrected if a user may have corrected that text.
	isReplacing, isCorrected bool
	// isRefused is set once the entry is taken out of its piece. While the entry waits for swap, refusal says why.
	isRefused bool
	refusal   *Refusal
}

// compare is the first pass.
func (a *attempt) compare(ctx context.Context) error {
	a.own = a.byFile[a.file.Name].documents()
	a.place = a.placeOf(a.file.Name, a.own)
	err := a.compareAll(ctx, true)
	if errors.Is(err, errMoreFound) {
		return a.compareAll(ctx, false)
	}
	return err
}

// placeOf returns the place of a file that has these stored documents.
func (s *Source) placeOf(file string, own []*stored) Place {
	p := Place{Folder: s.Name, File: file, Prefix: s.Options.Prefix}
	if s.Options.InFolder && s.Name != "" {
		p.Source = strings.ToLower(shortHash(s.Name, 6))
	}
	// A file that is imported by itself stays in its folder's sync. The source's short name is kept, because the ids of
	// earlier releases may end with it.
	for _, d := range own {
		if d.isTracked() {
			p.Source = d.Source
		}
		if d.plainID() != d.id() {
			break
		}
	}
	return p
}

func (a *attempt) compareAll(ctx context.Context, mayFindMore bool) error {
	a.comparison = comparison{
		place: a.place, own: a.own, holders: map[string]*stored{}, isForeign: map[*stored]bool{}, sumAt: -1,
		qualified: map[string]bool{}, repeated: map[int]error{}, claimed: map[*stored]bool{},
		isOwn: map[*stored]bool{}, left: map[*stored]string{},
		matching: matching{contested: map[*stored]bool{}},
	}
	versions := (&storedFile{docs: a.own}).versions()
	for _, version := range versions {
		sha256, reader := a.file.SHA256(), files.VersionOf(a.file.Name)
		a.hasSameBytes = a.hasSameBytes || contentOf(version) == contentOf(sha256)
		a.isUnchanged = a.isUnchanged || !a.Replace && version == a.version(a.file.Name, sha256)
		for earlier := 1; earlier < reader; earlier++ {
			a.hasNewReader = a.hasNewReader || version == a.versionWith(earlier, a.file.Name, sha256)
		}
	}
	a.indexOwn()
	// Only a file that is or was stored by itself needs the texts, and a read for each would slow down a folder's sync.
	if !a.Options.InFolder || len(a.own) > 0 && !a.own[0].isTracked() {
		if err := a.readTexts(ctx, a.own); err != nil {
			return err
		}
	}
	if err := a.match(ctx); err != nil {
		return err
	}
	f := findings{
		seen: map[uint64]seenKey{}, emptied: map[string]bool{}, stems: map[string]bool{}, last: -1,
		hasNewID: map[snippet.Owner]bool{}, hasNewText: map[snippet.Owner]bool{}, rowTexts: map[uint64]bool{},
	}
	for piece, err := range a.pieces(f.addUnreadable) {
		if err == nil {
			err = a.lookUp(ctx, piece.entries, mayFindMore)
		}
		if err != nil {
			return err
		}
		for _, e := range piece.entries {
			a.resolve(e)
			a.note(e, &f)
			a.noteLabels(e, &f)
		}
	}
	a.Stale = 0
	if !a.isUnchanged { // a new parser might have made other documents of an unchanged file
		a.conclude(&f)
		a.ask(&f)
	}
	return nil
}

// indexOwn adds the file's documents to a.isOwn and a.holders. A document keeps the id PATH#ID or ID~SOURCE, even if
// the plain one is free again.
func (a *attempt) indexOwn() {
	for _, d := range a.own {
		a.isOwn[d] = true
		key := a.Options.KeyOf(d.plainID(), d.owner)
		if first := a.holders[key]; first == nil || first.isHeld() {
			a.holders[key] = d
		}
	}
}

// ownerOf returns the owner that a document is to have. It is zero if that is left to the token.
func (s *Source) ownerOf(doc *files.Document) snippet.Owner {
	return cmp.Or(doc.Owner(), s.Options.Caller())
}

func (s *Source) namesOwner(owner snippet.Owner) bool {
	return !s.OwnersToken && owner != s.Options.Caller()
}

// docHash returns the value of Origin.Doc. Whether the caller or its token names the owner makes no difference.
func (s *Source) docHash(doc *files.Document) string {
	var named snippet.Owner
	if owner := s.ownerOf(doc); s.namesOwner(owner) {
		named = owner
	}
	return base64.RawURLEncoding.EncodeToString(doc.Digest(named)[:contentHashBytes])
}

// locate sets the id of an entry, and the stored document that it is known to replace.
func (a *attempt) locate(e *entry) {
	e.id = e.parsed.First.ID
	e.owner = a.ownerOf(e.parsed)
	e.arrival = a.arrivals[e.position]
	if r := e.arrival; r != nil {
		e.id = cmp.Or(r.newID, e.id)
		e.former, e.rank = r.former, r.rank
	}
	e.key = a.Options.KeyOf(e.id, e.owner)
	e.former = cmp.Or(e.former, a.holders[e.key])
	if e.former == nil && len(a.holders)+len(a.qualified) > 0 {
		qualified := a.Options.QualifiedID(e.parsed.Path, e.id)
		e.former = a.holders[a.Options.KeyOf(qualified, e.owner)]
		if a.qualified[e.key] {
			e.id = qualified
		}
	}
	if e.former != nil {
		e.id = e.former.id()
	}
	e.key = a.Options.KeyOf(e.id, e.owner)
}

// resolve completes locate, once lookUp has seen the entry.
func (a *attempt) resolve(e *entry) {
	a.locate(e)
	if e.arrival != nil {
		e.hash = e.arrival.doc
	} else {
		e.hash = a.docHash(e.parsed)
	}
	d := e.former
	if d == nil {
		return
	}
	isInPlace := !a.isForeign[d] && a.isOneOwner(d.owner, e.owner) && !a.isVerbatim(e)
	isEqual := isInPlace && !a.contested[d] && (d.doc == e.hash || a.isEarlierUnchanged(d, e.parsed))
	e.isCurrent = isEqual || isInPlace && a.isUnchanged
}

// isVerbatim reports whether a document is from an export that is imported unchanged, as by a put.
func (a *attempt) isVerbatim(e *entry) bool { return e.parsed.Exported && !a.Sync }

// lookUp reads the entries' ids that the listing lacks, and judges each document that it finds there.
func (a *attempt) lookUp(ctx context.Context, entries []*entry, mayFindMore bool) error {
	unknown := map[string]*entry{}
	for _, e := range entries {
		if a.locate(e); e.former == nil && !a.isUnchanged {
			unknown[e.key] = e
		}
	}
	var found []*stored
	err := a.read(ctx, slices.Collect(maps.Keys(unknown)), false, func(doc *Document) {
		found = append(found, newStored(doc))
	})
	if err != nil {
		return err
	}
	var unproven []string
	for _, d := range found {
		e := unknown[d.key]
		if mayFindMore && len(a.own) == 0 {
			if err := a.findMore(ctx, e, d); err != nil {
				return err
			}
			mayFindMore = !a.isNumbered(e.parsed) // the next row would find the same
		}
		mustBeEqual, err := a.judge(e, d)
		if err != nil {
			return err
		}
		if mustBeEqual {
			unproven = append(unproven, d.key)
		}
	}
	var conflict error
	err = a.read(ctx, unproven, true, func(doc *Document) {
		d := newStored(doc)
		d.text = textHash(doc.Texts)
		d.isUnlisted = true
		a.holders[d.key] = d
		if conflict == nil && !isContainedIn(doc, unknown[d.key].parsed) {
			conflict = &FileError{&ConflictError{ID: d.id(), From: *d.Place}}
		}
	})
	return cmp.Or(err, conflict)
}

// findMore handles a file for which the listing has no documents, although d is stored under the id of e. d may still
// be from an earlier version of the file, such as one that was imported with another folder. findMore then makes that
// version's documents the file's own, and returns errMoreFound.
func (a *attempt) findMore(ctx context.Context, e *entry, d *stored) (err error) {
	isElsewhere := a.isElsewhere(d, a.file.Name)
	isReplaced := a.Replace && a.Options.IsNamedAfter(d.id(), d.File) && d.File == a.file.Name && a.isCallers(d)
	switch {
	case isElsewhere || isReplaced || a.includes(d) && d.File == a.file.Name:
		there := Source{Collection: a.Collection, Name: d.Folder, Options: a.Options, OwnersToken: a.OwnersToken}
		byFile, err := there.list(ctx, selection{whole: []string{d.File}})
		if err != nil {
			return err
		}
		a.own = byFile[d.File].documents()
		if isElsewhere && d.isTracked() && !a.place.isTracked() { // the file stays in that folder's sync
			a.place = Place{Folder: d.Folder, File: d.File, Prefix: d.Prefix, Source: d.Source}
		}
	case d.File == "" && a.isNumbered(e.parsed):
		a.own, err = a.findUnmarkedRows(ctx, e)
	}
	if err == nil && len(a.own) > 0 {
		return errMoreFound
	}
	return err
}

// judge decides whether an entry may replace the stored document with its id (S1). It adds the document to a.holders,
// or gives the entry another id, or refuses the file. If it returns mustBeEqual, isContainedIn decides.
func (a *attempt) judge(e *entry, d *stored) (mustBeEqual bool, _ error) {
	isInSource := a.includes(d) || a.isCallers(d) && d.Folder == a.place.Folder && a.place.File != a.file.Name
	isOthers := !a.isOneOwner(d.owner, e.owner)
	isEarlierVersion := isInSource && d.File == a.place.File || a.isEarlierUpload(d, a.file.Name) && !isOthers
	switch {
	case isOthers && a.Options.IsForOneOwner():
		return false, &FileError{&ConflictError{ID: d.id(), IsOtherOwners: true}}
	case isEarlierVersion, a.isElsewhere(d, a.file.Name):
	case isInSource && a.mayTake(d):
	case isInSource && (a.Options.InFolder || a.place.isTracked()):
		a.qualified[d.key] = true
		return false, nil
	case a.Replace || a.isVerbatim(e):
		a.isForeign[d] = true
	case e.parsed.Exported: // a later sync couldn't tell which of the other stored documents to delete
		return false, &FileError{&ConflictError{ID: d.id(), IsExport: true}}
	case isOthers:
		return false, &FileError{&ConflictError{ID: d.id(), IsOtherOwners: true}}
	case d.File == "" || d.Folder == "" && d.File == a.file.Name && a.isCallers(d):
		return true, nil
	default:
		return false, &FileError{&ConflictError{ID: d.id(), From: *d.Place}}
	}
	d.isUnlisted = true
	a.holders[d.key] = d
	return false, nil
}

// isContainedIn reports whether a parsed document has a stored one's text, and contradicts none of its other values.
func isContainedIn(held *Document, doc *files.Document) bool {
	canonical, _ := snippet.CanonicalMetadata("metadata", doc.First.Metadata) // the write reports an error
	heldCanonical, _ := snippet.CanonicalMetadata("metadata", held.Metadata)
	fields := FieldsOf(canonical)
	for name, value := range FieldsOf(heldCanonical) {
		if now, ok := fields[name]; ok && !bytes.Equal(now, value) {
			return false
		}
	}
	hasOtherTitle := held.Title != "" && held.Title != doc.First.Title
	return !hasOtherTitle && textHash(held.Texts) == textHash(doc.Texts())
}

// findings is what the first pass collects about the file as a whole.
type findings struct {
	seen  map[uint64]seenKey
	tally tally
	// last is the position of the last document with an origin, or -1.
	last      int
	documents int
	// emptied is the set of ids of the records without a text. damaged counts the documents that can't be parsed, and
	// unreadable counts all failures.
	emptied             map[string]bool
	unreadable, damaged int
	// stems is the set of prefixes in the ids of numbered rows, such as "faq.csv:".
	stems map[string]bool
	// hasNewID is set for an owner if the file brings a new row with an id of its own, and hasNewText if it brings any
	// other new document. The keys come from comparedOwner.
	hasNewID, hasNewText map[snippet.Owner]bool
	// doubted lists the documents of earlier releases that would lose a field or an expiry that may be a label.
	doubted []*stored
	// rowTexts contains a hash of the text and the owner of each new or changed row with its own id.
	rowTexts map[uint64]bool
}

// seenKey describes the last document so far with a certain key.
type seenKey struct {
	position int
	owner    uint64
	term     tally
}

var seed = maphash.MakeSeed()

func (f *findings) addUnreadable(e *entry, err error) error {
	if _, isFatal := errors.AsType[*FileError](err); isFatal {
		return err
	}
	f.unreadable++
	if !e.parsed.HasNoText {
		f.damaged++
	} else if len(f.emptied) < maxSeenKeys {
		f.emptied[e.parsed.First.ID] = true
	}
	return nil
}

// note adds an entry to the findings.
func (a *attempt) note(e *entry, f *findings) {
	f.documents++
	now := seenKey{position: e.position, owner: maphash.Comparable(seed, e.owner)}
	if !a.isVerbatim(e) {
		now.term = termOf(e.id, e.hash)
	}
	takesSum := false
	if key := maphash.String(seed, e.key); a.isNumbered(e.parsed) {
		stem, _ := splitNumber(e.parsed.First.ID)
		f.stems[stem] = true
	} else if first, isRepeated := f.seen[key]; isRepeated && first.owner != now.owner {
		a.repeated[e.position] = fmt.Errorf("an earlier document of the file has this id and another owner; " +
			"use a collection with ids per owner")
		f.unreadable++
		return
	} else if isRepeated || len(f.seen) < maxSeenKeys {
		if isRepeated { // as in the HTTP API, the last line wins
			a.repeated[first.position] = nil
			f.tally -= first.term
			takesSum = a.sumAt == first.position
		}
		f.seen[key] = now
	}
	if e.former != nil {
		a.claimed[e.former] = true
	}
	if a.isVerbatim(e) {
		return
	}
	f.tally += now.term
	f.last = e.position
	if takesSum || !e.isCurrent || a.needsOrigin(e) {
		a.sumAt = e.position
	}
}

// conclude finds the stale documents, and decides which document gets Origin.Sum.
func (a *attempt) conclude(f *findings) {
	isForced := a.file.Handover.isForced
	a.IsSkipped = f.documents+f.unreadable == 0 && len(a.own) > 0 && !isForced && !a.isEmptied()
	// A stale document may be the earlier version of one that can't be read. If no record has a text, the field for
	// the text is probably wrong.
	isInDoubt := f.damaged > 0 || a.IsSkipped || f.documents == 0 && (f.unreadable > 0 || !a.Sync)
	// An upload without a source counts as an earlier version of a folder's file only if the two share an id.
	isGuessRight := slices.ContainsFunc(a.own, func(d *stored) bool { return d.isGuessed && a.claimed[d] })
	for _, d := range a.own {
		if a.claimed[d] && a.contested[d] && a.file.Handover.heir != "" {
			a.left[d] = leftReplaced
		}
		if a.claimed[d] || d.isGuessed && !isGuessRight {
			continue
		}
		id := a.ownID(d.plainID(), d.File)
		stem, number := splitNumber(id)
		isNamed := a.Options.IsNamedAfter(d.plainID(), d.File) || number > 0 && f.stems[stem]
		// Without a sync, a row with an id of its own stays, because monthly files may share a name.
		isObsolete := a.Sync || isNamed || f.emptied[id]
		if hasLabels(d) && a.successors[d] == nil && (f.documents > 0 || !isInDoubt) {
			a.left[d] = leftStale
			if isObsolete {
				a.left[d] = leftGone
			}
		}
		switch {
		case isInDoubt || !isObsolete || d.isHeld() && !isForced:
			a.Stale++
		case a.left[d] == "" || !a.file.Handover.isShared: // otherwise DeleteMissing deletes it
			a.stale = append(a.stale, d)
		}
	}
	if f.unreadable > 0 || f.last < 0 { // the next import reports the failures again
		return
	}
	a.sum = a.version(a.file.Name, a.file.SHA256()) + f.tally.String()
	hasSum := func(d *stored) bool { return a.claimed[d] && d.sum == a.sum }
	if a.sumAt < 0 && !slices.ContainsFunc(a.own, hasSum) {
		a.sumAt = f.last
	}
}

// isOneText reports whether the stored documents of a file are one text with its continuations, and not the rows of a
// table or the files of an archive. The name doesn't always tell, because a .txt file may be either.
func (s *Source) isOneText(file string, docs []*stored) bool {
	return len(docs) > 0 && (docs[0].id() == s.Options.Prefix+file || files.IsOneDocument(file) && s.Options.Kind == "")
}

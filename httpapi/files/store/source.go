package store

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Source is where the files of one import come from. It decides which stored documents they may replace.
type Source struct {
	// Name is the absolute path of the folder, or the name that the user has given to it. It is "" if the caller knows
	// no folder. Files are then compared by their names alone.
	Name string
	// IsAlias reports whether another name means this source too, as the path of a named folder does. It may be nil.
	IsAlias func(name string) bool
	// ID is short, and ends the id of a document whose own id snipctl --sync finds taken. It defaults to a hash.
	ID string
	// Options make the keys, and name the prefix and the owner.
	Options files.Options
	// OwnersToken is set if the token sees only the documents of one owner.
	OwnersToken bool

	// Tracked makes the documents record all that a sync needs: see Origin.
	Tracked bool
	// InFolder is set if the files are imported as those of a folder, in which shared ids become distinct.
	InFolder bool
	Sync     bool
	// Replace lets a file replace the texts of other files and sources.
	Replace bool
	// IsLeaving reports whether the sync is going to delete the documents of a file, whose ids are then free. It may be
	// nil.
	IsLeaving func(file string) bool

	// earlier has, by file, the origin that its stored version has and keeps: see adopt.
	earlier map[string]Origin
}

// Is reports whether a stored Origin.Folder means this source.
func (s *Source) Is(name string) bool {
	return name == s.Name || name != "" && s.IsAlias != nil && s.IsAlias(name)
}

// Has reports whether a stored document came from this source, with the same prefix and for the same owner.
func (s *Source) Has(doc *wire.Document, from *Origin) bool {
	o := &s.Options
	owner := ownerName(o.Owner)
	isOthers := ownerName(doc.Owner) != owner
	switch {
	case from.File == "" || !s.Is(from.Folder) || from.Prefix != o.Prefix || o.IsForOneOwner() && isOthers:
		return false
	case from.Owner == owner:
		// Tokens for different owners import a folder without naming the owner, each into a copy of its own.
		return !o.IDsPerOwner || from.NamedOwner || !isOthers
	case from.NamedOwner:
		return false
	case owner == "": // one of the two imports may have left it to its token to name the owner
		return s.OwnersToken && from.Owner == ownerName(doc.Owner)
	}
	return from.Owner == "" && !isOthers
}

// IsFile reports whether a stored document came from a file of this source, or may have for all that its origin says.
func (s *Source) IsFile(from *Origin, file string) bool {
	if from.Folder == "" || s.Name == "" || s.Is(from.Folder) {
		return from.File == file || from.File == s.Options.Prefix+file && from.Folder == "" // see UploadField
	}
	// A file is in each folder above it. Format level 12 recorded a single file's path in place of its folder's.
	location := path.Join(s.Name, file)
	return path.Join(from.Folder, from.File) == location || from.Folder == location
}

// adopt keeps a file in the source of its stored version, if this import knows less: that the source is tracked, or
// what it is called. Otherwise the upload of one file would take it out of its folder's sync.
func (s *Source) adopt(from *Origin, file string) {
	knowsMore := !s.Tracked && from.IsTracked() || s.Name == "" && from.Folder != ""
	if _, adopted := s.earlier[file]; knowsMore && !adopted {
		if s.earlier == nil {
			s.earlier = map[string]Origin{}
		}
		s.earlier[file] = Origin{Source: from.Source, Folder: from.Folder, File: from.File}
	}
}

// FileOrigin returns what the documents of a file have in common. Call Place first.
func (s *Source) FileOrigin(file string) Origin {
	o, adopted := s.earlier[file]
	if !adopted {
		o = Origin{Folder: s.Name, File: file}
	}
	if s.Tracked {
		if s.ID == "" {
			s.ID = strings.ToLower(ShortHash(s.Name, 6))
		}
		o.Source = s.ID
	}
	o.Prefix = s.Options.Prefix
	return o
}

// Origin returns the origin of an item, without the hashes.
func (s *Source) Origin(item *files.Item) Origin {
	o := s.FileOrigin(item.File)
	doc := &item.Doc
	if len(item.Lines) <= maxLines {
		o.Lines = strings.ReplaceAll(strings.Trim(fmt.Sprint(item.Lines), "[]"), " ", ",")
	}
	o.NamedOwner = doc.Owner != nil && ownerName(doc.Owner) != ownerName(s.Options.Owner)
	if o.NamedOwner || o.IsTracked() {
		o.Owner = ownerName(s.Options.Owner)
	}
	if o.IsTracked() {
		o.Snippets = len(doc.Content) + len(doc.Snippets)
		o.Vector = !item.Exported && len(doc.Snippets) > 0 && len(doc.Snippets[0].Vector) > 0
		o.Fields = hashNames(doc.Metadata)
		o.Inode = new("")
	}
	return o
}

// IsNamedAfter reports whether an id is that of a file, or of one of its numbered rows. A new version of the file
// overwrites such documents by position, so it also deletes those that it lacks.
func (s *Source) IsNamedAfter(id, file string) bool {
	name, numbered := s.Options.FileInID(id, file)
	return numbered || name == id
}

// Holder is the stored document that has the id of an item.
type Holder struct {
	// Document has at most its first snippet.
	*wire.Document
	From Origin
	// IsSameText is known if the holder is from another file, or in a sync if it has no origin or has added metadata.
	IsSameText bool
}

// ConflictError refuses a file that would replace a different text of another file or source.
type ConflictError struct {
	ID   string
	From Origin
}

func (e *ConflictError) Error() string { return e.Advise("--prefix", "--source", "--replace") }

// Advise returns the message for a caller whose options have these names.
func (e *ConflictError) Advise(prefix, source, replace string) string {
	from := fmt.Sprintf("%.200q", e.From.File)
	if e.From.Folder != "" {
		from += fmt.Sprintf(" of the source %.400q", e.From.Folder)
	}
	return fmt.Sprintf("the id %q has another text, from %s. To keep both, use %s; if this is that file in another "+
		"place, name its source with %s; to replace the text, use %s", e.ID, from, prefix, source, replace)
}

// Place compares items with the stored documents that have their ids, and returns the holder of each, or nil. If
// another file of the folder has an item's id, the item gets the id PATH#ID. If an item must not replace its holder, it
// gets a *ConflictError, and the caller must store nothing of its file.
func (s *Source) Place(ctx context.Context, c Reader, items []*files.Item) ([]*Holder, error) {
	stored, err := s.readHolders(ctx, c, items)
	if err != nil {
		return nil, err
	}
	holders := make([]*Holder, len(items))
	compared := map[string][]int{} // by key, the items that need their holder's text
	for i, item := range items {
		plain, qualified := s.keys(item)
		key := plain
		// A document keeps the id PATH#ID, even if the plain one is free again.
		if h := stored[qualified]; h != nil && s.IsFile(&h.From, item.File) {
			key = qualified
			item.Doc.ID = s.Options.QualifiedID(item.Path, item.Doc.ID)
		}
		h := stored[key]
		if h == nil {
			continue
		}
		holders[i] = new(*h)
		// The state machine refuses the id of another owner's document, and doesn't reveal that owner's source.
		if owner := cmp.Or(item.Doc.Owner, s.Options.Owner); owner != nil && ownerName(owner) != ownerName(h.Owner) {
			continue
		}
		isOwn := s.IsFile(&h.From, item.File)
		if isOwn {
			s.adopt(&h.From, item.File)
		}
		isContested := !isOwn && h.From.File != ""
		if isContested || s.Sync && (!isOwn || h.From.AddedFields(h.Metadata) != nil) {
			compared[key] = append(compared[key], i)
		}
	}
	err = read(ctx, c, slices.Collect(maps.Keys(compared)), true, func(key string, doc *wire.Document) {
		hash := TextHash(StoredTexts(doc))
		stored[key].Snippets = slices.Clone(doc.Snippets[:min(len(doc.Snippets), 1)])
		for _, i := range compared[key] {
			holders[i].IsSameText = hash == TextHash(TextsOf(&items[i].Doc))
			if !s.settle(items[i], holders[i]) {
				holders[i] = nil
			}
		}
	})
	return holders, err
}

// settle decides about an item whose holder's text is known. It returns false if the item has got another id.
func (s *Source) settle(item *files.Item, h *Holder) (replaces bool) {
	if h.From.File == "" || s.IsFile(&h.From, item.File) {
		return true
	}
	file := s.FileOrigin(item.File)
	isInSource := s.Is(h.From.Folder) || h.From.Folder == file.Folder
	isSibling := isInSource && (s.InFolder || !s.Tracked && file.IsTracked())
	switch {
	case isSibling && s.IsLeaving != nil && s.IsLeaving(h.From.File):
	case isSibling && (s.Sync || !h.IsSameText): // in a sync, each file must have all its documents
		item.Doc.ID = s.Options.QualifiedID(item.Path, item.Doc.ID)
		return false
	case !h.IsSameText && !s.Replace && !item.Exported:
		item.Err = &ConflictError{item.Doc.ID, h.From}
	}
	return true
}

// keys returns the key of an item, and the one that it has with the id PATH#ID.
func (s *Source) keys(item *files.Item) (plain, qualified string) {
	o := &s.Options
	return o.Key(item.Doc.ID, item.Doc.Owner), o.Key(o.QualifiedID(item.Path, item.Doc.ID), item.Doc.Owner)
}

// readHolders returns the documents that have one of the keys of an item, without their texts.
func (s *Source) readHolders(ctx context.Context, c Reader, items []*files.Item) (map[string]*Holder, error) {
	keys := map[string]bool{}
	for _, item := range items {
		if snippet.ValidateID("id", item.Doc.ID) != nil {
			continue // it would make the whole read fail, and is left for its write to refuse
		}
		plain, qualified := s.keys(item)
		keys[plain] = true
		if !s.IsNamedAfter(item.Doc.ID, item.File) {
			keys[qualified] = true
		}
	}
	stored := map[string]*Holder{}
	err := read(ctx, c, slices.Collect(maps.Keys(keys)), false, func(key string, doc *wire.Document) {
		stored[key] = &Holder{Document: new(*doc), From: OriginOf(doc)}
	})
	return stored, err
}

func ownerName(owner *wire.Owner) string {
	if owner == nil {
		return ""
	}
	return owner.Type + "/" + owner.ID
}

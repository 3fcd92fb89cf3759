package store

import (
	"context"
	"errors"
	"slices"

	"github.com/snipdb/snipdb/httpapi/files"
)

// One read and one write for each file would dominate the import of a folder of notes. So small files are stored in
// groups. Each file is compared as usual, but against a collector, which has read all their ids in advance and gathers
// their changes into one write. If two files change the same document, a condition fails, and the files are stored one
// by one.

// StoreAll stores the files of a plan. open returns a file, whose Handover StoreAll sets. done is called with the
// result of each file, and an error from done ends the run.
func (s *Source) StoreAll(
	ctx context.Context, p *Plan, open func(Send) *File, done func(*File, Result, error) error,
) error {
	// A file may be refused because of a labelled document that a later file then takes over. So that refusal is
	// postponed, and the file gets a second try if any other file was stored.
	var again []Send
	isAnyStored := false
	postponed := map[string]func() error{}
	err := s.storeSome(ctx, p.byFile, p.Send, open, func(file *File, result Result, err error) error {
		if _, isRefused := errors.AsType[*FileError](err); file.Handover.isSurvey && (err == nil || isRefused) {
			return nil // the second visit reports the file
		}
		if _, isAsked := errors.AsType[*LabelError](err); !isAsked {
			isAnyStored = isAnyStored || err == nil
			return done(file, result, err)
		}
		refused := &File{Name: file.Name} // without the documents, which may be large
		postponed[file.Name] = func() error { return done(refused, result, err) }
		return nil
	})
	for _, send := range p.Send {
		report := postponed[send.Path]
		switch {
		case err != nil || report == nil || send.Handover.isSurvey:
		case isAnyStored:
			again = append(again, send)
		default:
			err = report()
		}
	}
	if err == nil && len(again) > 0 {
		if p.byFile, err = s.list(ctx, selection{}); err == nil {
			err = s.storeSome(ctx, p.byFile, again, open, done)
		}
	}
	p.pruneGoneRows()
	return err
}

func (s *Source) storeSome(
	ctx context.Context, byFile map[string]*storedFile, sends []Send, open func(Send) *File,
	done func(*File, Result, error) error,
) error {
	g := &group{Source: s, known: known{byFile, markedIn(byFile)}, done: done}
	for _, send := range sends {
		if err := ctx.Err(); err != nil {
			return err
		}
		file := open(send)
		file.Handover = send.Handover
		keys, bytes, isSmall := s.measure(file)
		isAlone := !isSmall || send.isEntangled || send.marks
		isFull := max(len(g.files), len(g.keys)+len(keys)) > maxPieceDocuments || g.bytes+bytes > maxPieceBytes
		if isAlone || isFull {
			if err := g.flush(ctx); err != nil {
				return err
			}
		}
		if !isAlone {
			g.files = append(g.files, file)
			g.keys = append(g.keys, keys...)
			g.bytes += bytes
			continue
		}
		listed := g.known
		if send.isEntangled { // the files before it have changed its documents
			listed = known{}
		}
		result, err := s.store(ctx, file, listed)
		if result.hasMarked {
			g.marked = markedIn(byFile)
		}
		if err := done(file, result, err); err != nil {
			return err
		}
	}
	return g.flush(ctx)
}

// measure returns the keys and the size of a file's documents, if they fit into one piece.
func (s *Source) measure(file *File) (keys []string, bytes int64, isSmall bool) {
	for doc := range file.Documents {
		keys = append(keys, s.Options.Key(doc.First.ID, doc.First.Owner))
		bytes += doc.Bytes
		if len(keys) > maxPieceDocuments || bytes > maxPieceBytes || isLarge(doc) {
			return nil, 0, false
		}
	}
	return keys, bytes, true
}

// group is a set of small files that are stored together.
type group struct {
	*Source
	known
	done func(*File, Result, error) error

	files []*File
	keys  []string
	bytes int64
}

// flush stores the group's files, and empties it.
func (g *group) flush(ctx context.Context) error {
	defer func() { g.files, g.keys, g.bytes = nil, nil, 0 }()
	if len(g.files) > 1 {
		if isStored, err := g.storeTogether(ctx); isStored || err != nil {
			return err
		}
	}
	for _, file := range g.files {
		result, err := g.store(ctx, file, g.known)
		if err := g.done(file, result, err); err != nil {
			return err
		}
	}
	return nil
}

// storeTogether stores all files in one step, or none.
func (g *group) storeTogether(ctx context.Context) (isStored bool, _ error) {
	c := &collector{Collection: g.Collection, known: map[string]*Document{}}
	isOwn := map[string]bool{}
	for _, file := range g.files {
		for _, d := range g.byFile[file.Name].documents() {
			isOwn[d.key] = true
		}
	}
	unknown := slices.DeleteFunc(g.keys, func(key string) bool { return isOwn[key] })
	for _, key := range unknown {
		c.known[key] = nil
	}
	if err := g.read(ctx, unknown, false, func(doc *Document) { c.known[doc.Key] = doc }); err != nil {
		return false, err
	}
	collecting := *g.Source
	collecting.Collection = c
	var reports []func() error // they wait for the write
	for _, file := range g.files {
		deferred := *file
		deferred.Stored = func(doc *files.Document, isWritten bool) {
			reports = append(reports, func() error { file.Stored(doc, isWritten); return nil })
		}
		deferred.Failed = func(doc *files.Document, why error) {
			reports = append(reports, func() error { file.Failed(doc, why); return nil })
		}
		result, err := collecting.store(ctx, &deferred, g.known)
		if _, isRefused := errors.AsType[*FileError](err); err != nil && !isRefused {
			return false, err
		}
		reports = append(reports, func() error { return g.done(file, result, err) })
	}
	outcome, err := g.Collection.Write(ctx, Step{Name: "0", Changes: c.changes})
	if err != nil || outcome.Refusal != nil {
		return false, err
	}
	for _, report := range reports {
		if err := report(); err != nil {
			return true, err
		}
	}
	return true, nil
}

// collector is a Collection that collects changes in place of writing them.
type collector struct {
	Collection
	// known maps keys to the documents that were read in advance, without their texts. A free key maps to nil.
	known   map[string]*Document
	changes []Change
}

func (c *collector) Read(ctx context.Context, keys []string, withTexts bool, use func(*Document)) error {
	var others []string
	for _, key := range keys {
		switch doc, isKnown := c.known[key]; {
		case !isKnown || withTexts:
			others = append(others, key)
		case doc != nil:
			use(doc)
		}
	}
	if len(others) == 0 {
		return nil
	}
	return c.Collection.Read(ctx, others, withTexts, use)
}

func (c *collector) Write(_ context.Context, step Step) (Outcome, error) {
	c.changes = append(c.changes, step.Changes...)
	return Outcome{Deleted: step.Deletions()}, nil
}

package ingest

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/files/store"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file applies the rules of store.Source to the items of a named file or folder.

const (
	// The items of a file are held until all of them are checked. A file with more is read once more in advance.
	maxCheckedItems = 5000
	maxCheckedBytes = 16 << 20
)

// placer compares the items of an import with the stored documents that have their ids.
type placer struct {
	collection
	job     *Job
	source  *store.Source
	options files.Options
	folder  string // the absolute path of the folder, or of the one that the file is in
	// isEmpty is set if the collection had no documents when the import began, so that nothing needs a lookup.
	isEmpty bool
	// isSettled reports whether an item needs no lookup. It may be nil.
	isSettled func(*files.Item) bool

	conflicts map[string]error // by file; nil once it is reported
	scanned   string           // the last file that was read in advance
	// takenRows has, by file, how the ids of its numbered rows begin, if they replace rows from outside the source.
	takenRows map[string]string
}

func (j *Job) newPlacer(ctx context.Context, o files.Options, sync bool) (*placer, error) {
	named, err := filepath.Abs(j.Name)
	if err != nil {
		return nil, err
	}
	p := &placer{
		collection: j.collection(o), job: j, options: o, folder: named,
		conflicts: map[string]error{}, takenRows: map[string]string{},
	}
	if !j.isFolder() {
		p.folder = filepath.Dir(named)
	}
	here, _ := os.Stat(p.folder) // after an error, SameFile is false
	// Format level 12 recorded the path of a single file in place of its folder's.
	aliases := map[string]bool{validPath(p.folder): true, validPath(named): true}
	isAlias := func(name string) bool {
		if _, known := aliases[name]; !known { // a link or a bind mount gives a folder two paths
			there, err := os.Stat(name)
			aliases[name] = filepath.IsAbs(name) && err == nil && os.SameFile(there, here)
		}
		return aliases[name]
	}
	p.source = &store.Source{
		Name: cmp.Or(j.Source, validPath(p.folder)), IsAlias: isAlias, Options: o, OwnersToken: j.ownersToken,
		Tracked: sync || j.isFolder(), InFolder: j.isFolder(), Sync: sync, Replace: j.Replace,
	}
	page, _, err := j.Client.ListDocuments(ctx, j.Collection, client.ListQuery{Limit: 1}, remote.Linearizable)
	if err != nil && !remote.IsMissing(err) {
		return nil, fmt.Errorf("nothing is imported: %w", err)
	}
	p.isEmpty = err != nil || len(page.Items) == 0 && page.NextCursor == ""
	return p, nil
}

func validPath(name string) string { return strings.ToValidUTF8(name, "?") }

// filter returns the filter for the documents that record the source's name or path.
func (p *placer) filter() map[string]any {
	names := []string{p.source.Name, validPath(p.folder)}
	filter := map[string]any{store.OriginField + ".folder": map[string]any{"$in": names}}
	if !p.source.InFolder {
		filter[store.OriginField+".file"] = p.singleFile()
	}
	return filter
}

// singleFile returns the name of the file, if no folder is imported.
func (p *placer) singleFile() string { return filepath.Base(p.job.Name) }

// listMatching calls use for each document that a filter of metadata matches.
func (p *placer) listMatching(ctx context.Context, filter any, use func(*wire.Document, store.Origin)) error {
	if p.isEmpty {
		return nil
	}
	match, _ := json.Marshal(filter) // it has only strings and booleans
	query := client.ListQuery{Limit: snippet.MaxPage}
	query.Match = string(match)
	if p.options.IsForOneOwner() { // thousands of owners may have imported the same path
		query.Owner = p.options.Owner
	}
	err := p.list(ctx, query, func(doc *wire.Document) { use(doc, store.OriginOf(doc)) })
	if err != nil {
		return fmt.Errorf("nothing is imported: list the documents of earlier imports: %w", err)
	}
	return nil
}

// origin returns the origin of an item.
func (p *placer) origin(item *files.Item) store.Origin {
	o := p.source.Origin(item)
	if !o.IsTracked() {
		return o
	}
	o.Hash = item.Hash
	if o.Hash == "" { // the file may have several documents
		raw, _ := json.Marshal(item.Doc) // an error comes again when the document is sent
		sum := sha256.Sum256(raw)
		o.Hash = hex.EncodeToString(sum[:16])
	}
	return o
}

// placed calls finish for each item, with the stored document that has its id, and yields it. In place of the items of
// a file that must not be stored, it yields one failure.
func (p *placer) placed(
	ctx context.Context, items iter.Seq[files.Item], finish func(*files.Item, *store.Holder) error,
) iter.Seq[files.Item] {
	return func(yield func(files.Item) bool) {
		for batch, isCut := range inBatches(items) {
			holders, err := p.place(ctx, batch)
			if last := &batch[len(batch)-1]; err == nil && isCut && !last.Exported {
				err = p.scan(ctx, last.File)
			}
			for i, item := range batch {
				conflict, isRefused := p.conflicts[item.File]
				if isRefused && !errors.Is(item.Err, files.ErrInput) {
					if conflict == nil {
						continue
					}
					p.conflicts[item.File] = nil
					item = files.Item{Number: max(item.Number, p.job.ContinueFrom), File: item.File, Err: conflict}
					item.Doc.ID = item.File
				}
				if err == nil {
					err = finish(&item, holders[i])
				}
				if err != nil {
					item = files.Item{Number: item.Number, Err: fmt.Errorf("%w: %w", files.ErrInput, err)}
				}
				if !yield(item) || err != nil {
					return
				}
			}
		}
	}
}

// inBatches collects items, so that one request looks up many ids. A batch ends with a file, unless that is too large.
// Then it comes with true.
func inBatches(items iter.Seq[files.Item]) iter.Seq2[[]files.Item, bool] {
	return func(yield func([]files.Item, bool) bool) {
		var batch []files.Item
		size := 0
		for item := range items {
			isFull := len(batch) >= lookupDocuments || size > maxCheckedBytes/2
			isCut := isFull && item.File == batch[len(batch)-1].File
			if isFull && !isCut || len(batch) >= maxCheckedItems || size > maxCheckedBytes {
				if !yield(batch, isCut) {
					return
				}
				batch = nil
				size = 0
			}
			batch = append(batch, item)
			size += item.Size()
		}
		if len(batch) > 0 {
			yield(batch, false)
		}
	}
}

// place returns the holder of each item of a batch, and records the conflicts.
func (p *placer) place(ctx context.Context, batch []files.Item) ([]*store.Holder, error) {
	holders := make([]*store.Holder, len(batch))
	var items []*files.Item
	var places []int
	for i := range batch {
		item := &batch[i]
		_, isRefused := p.conflicts[item.File]
		isExempt := item.Exported && !p.source.Sync || p.isEmpty || p.job.OnlyMissing
		if item.Err == nil && !isExempt && !isRefused && (p.isSettled == nil || !p.isSettled(item)) {
			items = append(items, item)
			places = append(places, i)
		}
	}
	found, err := p.source.Place(ctx, p.collection, items)
	if err != nil {
		return nil, err
	}
	for i, item := range items {
		holders[places[i]] = found[i]
		if item.Err != nil && p.conflicts[item.File] == nil {
			p.conflicts[item.File] = fmt.Errorf("nothing of the file is stored: %w", item.Err)
		}
		name, numbered := p.options.FileInID(item.Doc.ID, item.File)
		if numbered && found[i] != nil && p.isTakenOver(&found[i].From) {
			p.takenRows[item.File] = name + ":"
		}
	}
	return holders, nil
}

// scan finds the conflicts of a large file before any of it is written.
func (p *placer) scan(ctx context.Context, file string) error {
	if _, isRefused := p.conflicts[file]; isRefused || p.isEmpty || p.job.OnlyMissing || file == p.scanned {
		return nil
	}
	p.scanned = file
	o := p.options
	o.Previous = onlyFiles{o.Previous, func(other string) bool { return other == file }}
	source, err := p.job.Open(o)
	if err != nil {
		return err
	}
	for batch := range inBatches(source.Items) {
		if _, err := p.place(ctx, batch); err != nil || p.conflicts[file] != nil {
			return err
		}
	}
	return nil
}

// isTakenOver reports whether a row that isn't the source's counts as an earlier version of a file of the same name.
func (p *placer) isTakenOver(from *store.Origin) bool {
	return from.Folder == "" || p.source.Replace && !p.source.Is(from.Folder)
}

// deleteTakenRows deletes the numbered rows that are left of an earlier version from outside the source. No filter
// finds them, so it tries their numbers. Call it after the files are stored, which makes their rows the source's.
func (p *placer) deleteTakenRows(ctx context.Context, r *importRun) error {
	var stale []string
	for file, prefix := range p.takenRows {
		found := !r.report.failedFiles[file] && p.job.ContinueFrom <= 1
		for first := 1; found; first += lookupDocuments {
			var keys []string
			for number := first; number < first+lookupDocuments; number++ {
				keys = append(keys, p.options.Key(files.FitID(prefix+strconv.Itoa(number)), nil))
			}
			found = false
			err := p.Read(ctx, keys, false, func(key string, doc *wire.Document) {
				found = true
				isCallers := p.source.OwnersToken || remote.SameOwner(doc.Owner, p.options.Owner)
				if isCallers && p.isTakenOver(new(store.OriginOf(doc))) {
					stale = append(stale, key)
				}
			})
			if err != nil {
				return fmt.Errorf("look for the rows of earlier versions: %w", err)
			}
		}
	}
	return r.deleteFormer(ctx, stale)
}

// deleteFormer deletes documents that only the earlier version of a file had.
func (r *importRun) deleteFormer(ctx context.Context, keys []string) error {
	deleted, err := r.remove(ctx, keys)
	r.report.Deleted += deleted
	if err != nil {
		return fmt.Errorf("delete the rows of earlier versions: %w", err)
	}
	return nil
}

// earlierImport is a files.Previous for an import without --sync. It has the source's documents by their keys.
type earlierImport struct {
	files map[string]string
	// stale has those that are named after their files, and that the import hasn't come across yet.
	stale map[string]bool
	// read has the files that have given an item.
	read map[string]bool
}

func (e *earlierImport) FileOf(key string) string                         { return e.files[key] }
func (e *earlierImport) Unchanged(string, func() string) ([]string, bool) { return nil, false }

// importNamed is Import for a file or a folder.
func (j *Job) importNamed(ctx context.Context, o files.Options) (*Report, error) {
	p, err := j.newPlacer(ctx, o, false)
	if err != nil {
		return nil, err
	}
	earlier := &earlierImport{map[string]string{}, map[string]bool{}, map[string]bool{}}
	err = p.listMatching(ctx, p.filter(), func(doc *wire.Document, from store.Origin) {
		isNamed := p.source.IsNamedAfter(doc.ID, from.File)
		if p.source.Has(doc, &from) && (isNamed || p.source.InFolder) {
			earlier.files[p.key(doc)] = from.File
			earlier.stale[p.key(doc)] = isNamed
		}
	})
	if err != nil {
		return nil, err
	}
	if len(earlier.files) > 0 { // without a Previous, an empty folder is an error
		p.options.Previous = earlier
	}
	source, err := j.Open(p.options)
	if err != nil {
		return nil, err
	}
	source.Items = p.placed(ctx, source.Items, func(item *files.Item, _ *store.Holder) error {
		if item.Exported { // an export is imported unchanged
			return nil
		}
		earlier.read[item.File] = true
		if item.Err == nil {
			delete(earlier.stale, o.Key(item.Doc.ID, item.Doc.Owner))
			p.origin(item).AddTo(&item.Doc)
		}
		return nil
	})
	r := j.newRun(source, o)
	if j.OnlyMissing {
		return &r.report, j.writeMissing(ctx, r)
	}
	if err := j.write(ctx, r); err != nil {
		return &r.report, err
	}
	if err := r.deleteContinuations(ctx, p.source); err != nil {
		return &r.report, err
	}
	var stale []string
	for key, isStale := range earlier.stale {
		if file := earlier.files[key]; isStale && earlier.read[file] && !r.report.failedFiles[file] {
			stale = append(stale, key)
		}
	}
	if err := r.deleteFormer(ctx, stale); err != nil {
		return &r.report, err
	}
	return &r.report, p.deleteTakenRows(ctx, r)
}

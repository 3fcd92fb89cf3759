package write

import (
	"cmp"
	"context"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/files/store"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A client syncs a folder in three steps: it asks which files to send, uploads them, and asks again with Delete. The
// node keeps nothing in between. It compares each file with store.Origin.Hash, which is the file's contentToken
// followed by the hash of the upload's parameters. So a renamed file is recognised even if the parameters have changed.

const (
	contentTokenLength = 16
	// maxTakenOver bounds the files in wire.FileToSend.TakesOver, which goes into a URL.
	maxTakenOver = 20
	// pathOverhead is the memory that a sync takes for a path or a key, besides its bytes.
	pathOverhead = 96
)

// contentToken shortens a file's SHA-256, which is given in hexadecimal.
func contentToken(sha256 string) string {
	return strings.ToLower(sha256[:min(len(sha256), contentTokenLength)])
}

// fileToken stands for a path in wire.FileToSend.TakesOver.
func fileToken(file string) string { return store.ShortHash(file, 9) + "." }

// hashParameters returns a hash of all that shapes a file's documents, apart from its bytes and its name.
func (f *File) hashParameters(window int) string {
	all, _ := json.Marshal([]any{ // the metadata has been validated
		files.Version(), window, f.Metadata, f.ExpiresAt, f.Encoding, f.IDField, f.TitleField, f.TextFields,
		f.VectorField, f.OwnerField, f.Dates, f.Decimals,
	})
	return store.ShortHash(string(all), 6)
}

// storedFile is what the documents of one file say about it.
type storedFile struct {
	// sum and documents are an upload's Hash and Documents. isMixed is set if the documents differ, or lack anything.
	sum       string
	documents int
	isMixed   bool
	count     int
	hasOwnIDs bool
	wasHeld   bool
	// docs is set only if the folder lacks the file.
	docs []store.Stored
}

// isWhole reports whether one version of the file is stored in full. snipctl records no count.
func (f *storedFile) isWhole() bool {
	return f != nil && !f.isMixed && (f.count == f.documents || f.sum == "")
}

// Sync compares a folder with the documents of its source. f has the parameters of the folder's uploads.
func (o *Operation) Sync(ctx context.Context, f File, in *wire.SyncInput) (*wire.SyncResult, error) {
	ctx = budget.WithRows(ctx, nil) // as in an upload, no page outlives the next
	u := &upload{o: o, file: f}
	defer u.free()
	if err := u.reserveForSync(ctx, pathOverhead*(len(in.Files)+len(in.Skipped)+len(in.Failed))); err != nil {
		return nil, err
	}
	listed := map[string]string{} // the contentToken, by path
	for i, file := range in.Files {
		if hash, err := hex.DecodeString(file.SHA256); err != nil || len(hash) != 0 && len(hash) != 32 {
			return nil, apierr.Field(fmt.Sprintf("files[%d].sha256", i), "must have 64 hexadecimal digits")
		}
		listed[file.Path] = contentToken(file.SHA256)
	}
	if _, _, err := u.prepare(ctx); err != nil {
		return nil, err
	}
	stored, err := u.readSource(ctx, listed)
	if err != nil {
		return nil, err
	}
	result := &wire.SyncResult{Send: []wire.FileToSend{}, Unknown: []string{}, Missing: []string{}, Notes: []string{}}
	findMissing(in, listed, stored, result)
	u.findChanged(in.Files, stored, result)
	if !in.Delete {
		return result, nil
	}
	var docs []store.Stored
	for _, file := range result.Missing {
		docs = append(docs, stored[file].docs...)
	}
	o.Begun = true
	result.Deleted, err = u.deleteUnchanged(ctx, docs, u.uploader())
	if err != nil && result.Deleted > 0 {
		return nil, &contract.OutcomeUnknownError{Cause: err, Detail: fmt.Sprintf(
			"only some documents of the missing files are deleted, because: %s. Repeat the request",
			apierr.Translate(err).Detail)}
	}
	return result, err
}

// readSource returns the files of the source that have documents. It leaves out a missing file that was stored by
// itself, which may never have been part of the folder's sync.
func (u *upload) readSource(ctx context.Context, listed map[string]string) (map[string]*storedFile, error) {
	names := []string{u.source.Name, cmp.Or(u.file.Folder, u.source.Name)}
	filter, err := filterOf(map[string]any{store.OriginField + ".folder": map[string]any{"$in": names}})
	if err != nil {
		return nil, err
	}
	stored := map[string]*storedFile{}
	var noMemory error
	query := snippet.ListQuery{Filter: filter, Owner: u.uploader(), NowMs: u.o.w.opts.Now().UnixMilli()}
	err = u.each(ctx, query, func(d *snippet.Document) bool {
		doc := headerOf(d)
		from := store.OriginOf(doc)
		_, isListed := listed[from.File]
		if !u.source.Has(doc, &from) || !isListed && !from.IsTracked() {
			return true
		}
		if from.Documents == 0 {
			from.Hash = "" // it is snipctl's
		}
		file := stored[from.File]
		if file == nil {
			file = &storedFile{sum: from.Hash, documents: from.Documents}
			stored[from.File] = file
		}
		file.count++
		lacksName := from.Folder != u.source.Name // without it, the document isn't found after the folder has moved
		file.isMixed = file.isMixed || from.Hash != file.sum || from.Snippets != doc.SnippetCount || lacksName
		file.hasOwnIDs = file.hasOwnIDs || !u.source.IsNamedAfter(doc.ID, from.File)
		file.wasHeld = file.wasHeld || from.Held != ""
		if !isListed {
			file.docs = append(file.docs, store.Stored{Key: string(d.Key()), Revision: d.Revision})
			noMemory = u.reserveForSync(ctx, len(d.Key())+pathOverhead)
		}
		return noMemory == nil
	})
	return stored, cmp.Or(err, noMemory)
}

func (u *upload) reserveForSync(ctx context.Context, bytes int) error {
	return u.o.w.parserError(u.reserve(ctx, int64(bytes)), u.o.ID, "the folder can't be synced")
}

// isBelow reports whether a file, or a folder above it, is one of the paths.
func isBelow(file string, paths map[string]bool) bool {
	for !paths[file] && file != path.Dir(file) {
		file = path.Dir(file)
	}
	return paths[file]
}

func setOf(paths []string) map[string]bool {
	set := map[string]bool{}
	for _, one := range paths {
		set[one] = true
	}
	return set
}

// findMissing sets the result's Missing, HeldBack and Notes.
func findMissing(in *wire.SyncInput, listed map[string]string, stored map[string]*storedFile, result *wire.SyncResult) {
	skipped, failed := setOf(in.Skipped), setOf(in.Failed)
	contents := map[string]bool{}
	for file, content := range listed {
		if content != "" && !failed[file] && files.MayHaveDocuments(file) {
			contents[content] = true
		}
	}
	mayBeRenamed := map[string]string{} // by extension, a failed file that may be any missing one under a new name
	for _, file := range in.Failed {
		if !stored[file].isWhole() {
			mayBeRenamed[path.Ext(file)] = file
		}
	}
	missing := map[string]store.Absence{}
	for name, file := range stored {
		switch {
		case file.docs == nil || isBelow(name, failed):
		case isBelow(name, skipped) || file.wasHeld:
			missing[name] = store.Skipped
		case contents[contentToken(file.sum)]:
			missing[name] = store.Renamed
		default:
			missing[name] = store.Gone
		}
	}
	held := store.HoldBack(len(stored), missing)
	for _, name := range slices.Sorted(maps.Keys(missing)) {
		why := held[name]
		if other := mayBeRenamed[path.Ext(name)]; other != "" && why == "" && missing[name] != store.Renamed {
			why = fmt.Sprintf("documents stay until %.200q is stored, which may replace them", other)
		}
		if why == "" || in.Force {
			result.Missing = append(result.Missing, name)
			continue
		}
		result.HeldBack += stored[name].count
		if !slices.Contains(result.Notes, why) {
			result.Notes = append(result.Notes, why)
		}
	}
}

// findChanged sets the result's Send and Unknown. Call findMissing first.
func (u *upload) findChanged(listing []wire.SyncFile, stored map[string]*storedFile, result *wire.SyncResult) {
	// A file may take the ids of the missing files. If those are many, it was probably renamed without a change.
	var leaving []string
	byContent := map[string]string{}
	for _, name := range result.Missing {
		if stored[name].hasOwnIDs {
			leaving = append(leaving, fileToken(name))
			byContent[contentToken(stored[name].sum)] = fileToken(name)
		}
	}
	common := strings.Join(leaving[:min(len(leaving), maxTakenOver)], "")
	for _, file := range listing {
		was, content := stored[file.Path], contentToken(file.SHA256)
		switch {
		case was == nil && !files.MayHaveDocuments(file.Path):
			result.Unknown = append(result.Unknown, file.Path)
		case !was.isWhole() || was.sum != content+u.parameters:
			takesOver := common
			if former := byContent[content]; former != "" && content != "" {
				takesOver = former
			}
			result.Send = append(result.Send, wire.FileToSend{Path: file.Path, TakesOver: takesOver})
		}
	}
}

package ingest

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/importer"
)

// holdBack takes documents out of s.own if many have lost their files, and their folders or subfolders exist but are
// empty or are other ones now.
func (s *folderSync) holdBack(ctx context.Context) error {
	s.keepSkippedFolders()
	suspects, err := s.confirm(ctx, s.suspects())
	if err != nil {
		return err
	}
	// They are counted apart, so that a drive that is missing for a while doesn't mark other documents for good.
	emptied, replaced := s.count(s.isEmptied), 0
	for _, suspect := range suspects {
		if suspect.empty {
			emptied += len(suspect.docs)
		} else {
			replaced += len(suspect.docs)
		}
	}
	s.manyEmptied = emptied > maxVanished
	for _, suspect := range suspects {
		if suspect.wasHeld || suspect.movedAway || suspect.empty && s.manyEmptied ||
			!suspect.empty && replaced > maxVanished {
			s.hold(suspect)
		}
	}
	s.indexFiles()
	return nil
}

// keepSkippedFolders sets aside the documents from folders such as node_modules, which an earlier release or a run with
// --no-ignore has stored. They don't count as held back, or every later sync would fail. They are left to the usual
// rules only if their folder has been deleted here: a fresh checkout lacks such folders until packages are installed.
func (s *folderSync) keepSkippedFolders() {
	for _, doc := range s.own {
		dir := s.skippedFolderOf(doc.File)
		if dir == "" {
			continue
		}
		_, err := os.Lstat(filepath.Join(s.origin.Folder, dir))
		if errors.Is(err, fs.ErrNotExist) && s.wasSeenHere(doc) {
			continue
		}
		doc.holdFor = doc.Held
		s.setAside(doc)
		s.notes["documents from "+path.Base(dir)+" stay as they were imported; --force deletes them"]++
	}
	s.indexFiles()
}

// skippedFolderOf returns the outermost folder above a file that the importer skips by its name, or "".
func (s *folderSync) skippedFolderOf(file string) (outermost string) {
	for dir := range parents(file) {
		if slices.Contains(s.options.SkipFolders, path.Base(dir)) {
			outermost = dir
		}
	}
	return outermost
}

// wasSeenHere reports whether this very folder, and not only a copy of it, is known to have had a document's file.
func (s *folderSync) wasSeenHere(doc *storedDocument) bool {
	return doc.inode() != "" && doc.inode() == s.origin.inode()
}

// setAside makes sure that this run neither deletes nor replaces a document.
func (s *folderSync) setAside(doc *storedDocument) {
	delete(s.own, doc.key)
	s.held[doc.key] = doc
}

// count returns for how many of the folder's documents a condition holds.
func (s *folderSync) count(is func(*storedDocument) bool) (n int) {
	for _, doc := range s.own {
		if is(doc) {
			n++
		}
	}
	return n
}

// confirm returns the suspects that are empty or other folders now, each with the documents that it has lost.
func (s *folderSync) confirm(ctx context.Context, suspects []suspect) (confirmed []suspect, err error) {
	var renamed map[*storedDocument]string // the new file; nil until they have been looked for
	counted := map[*storedDocument]bool{}
	for _, suspect := range suspects {
		dir, docs := suspect.dir, suspect.docs
		if info, err := os.Stat(filepath.Join(s.origin.Folder, dir)); err != nil || !info.IsDir() {
			continue // it was removed or renamed
		}
		// If the folder was renamed, the same names alone must not give its added metadata to other texts.
		another := suspect.movedAway && !s.hasUnchanged(s.filesOf(docs)) &&
			slices.ContainsFunc(docs, func(doc *storedDocument) bool { return doc.added != nil })
		if !another && s.isSameFolder(dir, docs, renamed) {
			continue
		}
		if renamed == nil {
			if renamed, err = s.findRenamed(ctx); err != nil {
				return nil, err
			}
			if !another && s.isSameFolder(dir, docs, renamed) {
				continue
			}
		}
		// If the inode says that this is another folder, its files are no new versions of those with the same names.
		// One with the same content keeps its document, or its text would be there twice.
		known, same := s.compareInodes(docs)
		all := dir == "." && known && !same
		suspect.docs = slices.DeleteFunc(docs, func(doc *storedDocument) bool {
			return counted[doc] || renamed[doc] != "" ||
				!s.isGone(doc) && (!all || slices.Contains(s.hashes(s.files[doc.File]), doc.Hash))
		})
		for _, doc := range suspect.docs {
			counted[doc] = true
		}
		if suspect.empty = len(s.filesIn(dir)) == 0; len(suspect.docs) > 0 {
			confirmed = append(confirmed, suspect)
		}
	}
	return confirmed, nil
}

func (s *folderSync) hold(suspect suspect) {
	dir, docs, empty := suspect.dir, suspect.docs, suspect.empty
	name := filepath.Join(s.origin.Folder, dir)
	for _, doc := range docs {
		s.setAside(doc)
		// The files that are there now will have documents, which would make the next run take it for the same folder.
		if doc.holdFor = doc.Held; !empty {
			doc.holdFor = dir
		}
	}
	if empty {
		s.keep(len(docs), emptyReason(name, len(docs)))
	} else {
		s.keep(len(docs), fmt.Sprintf("%s seems to be another folder now; in case the earlier one has moved, "+
			"its %d documents stay", name, len(docs)))
	}
}

func emptyReason(name string, documents int) string {
	return fmt.Sprintf("%s is empty; in case it is only not mounted, its %d documents stay", name, documents)
}

// suspect is a folder or subfolder that has lost the files of documents, with all documents that it had.
type suspect struct {
	dir       string // below the folder; "." for itself
	docs      []*storedDocument
	wasHeld   bool // an earlier run has held docs back because of dir
	movedAway bool // see isBeside
	empty     bool // set by confirm
}

// suspects returns the folders to examine, each before its subfolders.
func (s *folderSync) suspects() (found []suspect) {
	type key struct {
		folderGroup
		dir string
	}
	docs, gone := map[key][]*storedDocument{}, map[key]int{}
	for _, doc := range s.own {
		group := folderGroup{held: doc.Held}
		for dir := range parents(doc.File) {
			if dir == "." && doc.moved && len(s.files) > 0 { // it may have taken the path of another imported folder
				group.place = doc.place
			}
			k := key{group, dir}
			if docs[k] = append(docs[k], doc); s.isGone(doc) {
				gone[k]++
			}
			if dir == group.held { // in the folders above, it counts like any other
				group.held = ""
			}
		}
	}
	many := s.count(s.isGone)+s.count(s.isEmptied) > maxVanished
	for k := range docs {
		one := suspect{dir: k.dir, docs: docs[k], wasHeld: k.held == k.dir, movedAway: k.dir == "." && s.isBeside(docs[k])}
		if many && gone[k] > 0 || one.wasHeld || one.movedAway {
			found = append(found, one)
		}
	}
	slices.SortFunc(found, func(a, b suspect) int { return strings.Compare(prefixOf(a.dir), prefixOf(b.dir)) })
	return found
}

// isBeside reports whether the inodes show that the documents' folder isn't this one, but lies beside it under another
// name. Their files aren't gone then, however few they are.
func (s *folderSync) isBeside(docs []*storedDocument) bool {
	if known, same := s.compareInodes(docs); !known || same {
		return false
	}
	inodes := map[string]bool{}
	for _, doc := range docs {
		inodes[doc.inode()] = doc.inode() != ""
	}
	parent := filepath.Dir(s.origin.Folder)
	entries, _ := os.ReadDir(parent) // if it can't be read, the files decide
	return slices.ContainsFunc(entries, func(entry fs.DirEntry) bool {
		return entry.IsDir() && inodes[inodeOf(filepath.Join(parent, entry.Name()))]
	})
}

// parents yields the folders that a file is in, up to ".".
func parents(file string) iter.Seq[string] {
	return func(yield func(string) bool) {
		for dir := path.Dir(file); yield(dir) && dir != path.Dir(dir); {
			dir = path.Dir(dir)
		}
	}
}

// prefixOf returns how the paths of the files in a folder begin.
func prefixOf(dir string) string {
	if dir == "." {
		return ""
	}
	return dir + "/"
}

// filesIn returns the names of the files below a folder.
func (s *folderSync) filesIn(dir string) []string {
	begin, _ := slices.BinarySearch(s.names, prefixOf(dir))
	end := begin
	for end < len(s.names) && strings.HasPrefix(s.names[end], prefixOf(dir)) {
		end++
	}
	return s.names[begin:end]
}

// isSameFolder reports whether a folder or subfolder is the one that docs came from, and isn't empty.
func (s *folderSync) isSameFolder(dir string, docs []*storedDocument, renamed map[*storedDocument]string) bool {
	here := s.filesIn(dir)
	if len(here) == 0 {
		return false
	}
	known, same := false, false
	if dir == "." {
		if known, same = s.compareInodes(docs); same {
			return true
		}
	}
	had, found := s.filesOf(docs), map[string]bool{}
	for _, doc := range docs {
		if file := renamed[doc]; file != "" && strings.HasPrefix(file, prefixOf(dir)) {
			found[doc.File] = true
		}
	}
	if !known && (len(found) > 0 || s.hasUnchanged(had)) {
		return true
	}
	names := map[string]int{} // the files of a renamed subfolder keep their names, even if they were edited
	for _, file := range here {
		names[path.Base(file)]++
	}
	n := len(found)
	for file := range had {
		if base := path.Base(file); !found[file] && names[base] > 0 {
			names[base]--
			n++
		}
	}
	return sameShare*n >= len(had)
}

// findRenamed reads the new files, and returns in which of them the documents of files that are gone are now.
func (s *folderSync) findRenamed(ctx context.Context) (map[*storedDocument]string, error) {
	o := s.options
	o.Previous = onlyNewFiles{s}
	source, err := importer.Open(s.origin.Folder, o)
	if err != nil {
		return nil, err
	}
	renames, renamed := s.newRenames(), map[*storedDocument]string{}
	for item := range source.Items {
		if item.Err != nil {
			continue
		}
		// A table that is saved under a new name has the ids of its rows, whatever their texts are now.
		key, _ := s.keys(&item)
		doc := s.own[key]
		if doc == nil || !s.isGone(doc) || path.Dir(doc.File) != path.Dir(item.File) {
			if doc, err = renames.former(ctx, &item); err != nil {
				return nil, err
			}
		}
		if doc != nil {
			renamed[doc] = item.File
		}
		if ctx.Err() != nil {
			return nil, fmt.Errorf("interrupted: %w", context.Cause(ctx))
		}
	}
	return renamed, nil
}

// onlyNewFiles is an importer.Previous that skips the files which have documents.
type onlyNewFiles struct{ *folderSync }

func (p onlyNewFiles) Unchanged(file string, _ func() string) ([]string, bool) {
	return nil, len(p.byFile[file]) > 0
}

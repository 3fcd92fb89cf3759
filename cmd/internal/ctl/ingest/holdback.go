package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// This file decides, before anything is written, which missing files are not known to be deleted. The package comment
// has the rules.

const (
	// maxVanished bounds what a run deletes without proof: the files that a copy lacks, and the documents of empty
	// files and folders or of replaced subfolders. A larger number suggests a copy in progress, or an unmounted drive.
	maxVanished = 20
	// A folder is recognised by 1/sameShare of its files, and a copy may lack at most that share.
	sameShare = 3
)

// These are the values of origin.Held that are about the whole folder. Any other value is the path of a subfolder.
const (
	heldForOtherFolder    = "."
	heldForIncompleteCopy = "/"
)

// holdBack sets aside the documents whose files are missing, but not known to be deleted.
func (s *folderSync) holdBack(ctx context.Context) error {
	s.keepSkippedFolders()

	// A moved folder may have taken the path of another imported one. The documents of the two are judged apart.
	byFormerPath := map[string][]*storedDocument{}
	for _, doc := range s.own {
		formerPath := ""
		if doc.moved {
			formerPath = doc.lastPath
		}
		byFormerPath[formerPath] = append(byFormerPath[formerPath], doc)
	}
	// Copies come first. Tools such as rsync create the subfolders before the files, and the files that those lack
	// must count with all other missing ones.
	for _, formerPath := range slices.Sorted(maps.Keys(byFormerPath)) {
		if err := s.holdBackInCopy(ctx, byFormerPath[formerPath]); err != nil {
			return err
		}
	}
	if err := s.holdBackInSubfolders(ctx); err != nil {
		return err
	}
	s.indexFiles()
	return nil
}

// setAside makes sure that this run neither deletes nor replaces a document.
func (s *folderSync) setAside(doc *storedDocument) {
	delete(s.own, doc.key)
	s.held[doc.key] = doc
}

// wasSeenHere reports whether this very folder, and not only a copy of it, is known to have had a document's file.
func (s *folderSync) wasSeenHere(doc *storedDocument) bool {
	return doc.inode() != "" && doc.inode() == s.origin.inode()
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

// holdBackInCopy holds back the documents of files that this folder has never had, unless they are few. docs are all
// documents of one folder.
func (s *folderSync) holdBackInCopy(ctx context.Context, docs []*storedDocument) error {
	unseen := filter(docs, func(doc *storedDocument) bool { return !s.wasSeenHere(doc) })
	// A single file has no inode on record. It lacks files only if it was taken for a small folder that has moved.
	isCompleteFile := !s.isFolder(".") && !slices.ContainsFunc(docs, s.isGone)
	if len(unseen) == 0 || isCompleteFile {
		return nil
	}
	missing, err := s.findMissing(ctx, unseen)
	if err != nil {
		return err
	}
	renamedAway := s.isRenamedAway(unseen)
	if !renamedAway && !s.lacksMany(missing, docs) && !slices.ContainsFunc(missing, wasHeld) {
		return nil // this saves the search for renamed files
	}
	if err := s.findRenamed(ctx); err != nil {
		return err
	}
	held := filter(missing, func(doc *storedDocument) bool { return s.renamed[doc] == "" })
	if !renamedAway && !s.lacksMany(missing, docs) {
		// While a copy grows, there comes a moment at which it lacks only a few files. Their marks protect them.
		held = filter(held, wasHeld)
	}
	if len(held) == 0 && !renamedAway {
		return nil
	}
	s.incomplete = true

	mark := heldForIncompleteCopy
	reason := "%s may be an incomplete copy; in case their files are yet to come, %d documents stay"
	if renamedAway || !s.hasNamesOf(".", unseen) {
		mark = heldForOtherFolder
		reason = "%s seems to be another folder now, or an incomplete copy; %d documents of the earlier one stay"
		namesakes, err := s.findNamesakes(ctx, unseen)
		if err != nil {
			return err
		}
		held = append(held, namesakes...)
	}
	if len(s.files) == 0 {
		mark = "" // the next run finds the same without marks, which a mounted drive would have to remove again
		reason = emptyReason
	}
	for _, doc := range held {
		doc.holdFor = cmp.Or(doc.Held, mark)
		s.setAside(doc)
		if s.isEmptied(doc) {
			// Skip the empty file. Otherwise it would be stored as a second document, with the file's name as its text.
			delete(s.files, doc.File)
		}
	}
	if len(held) > 0 {
		s.keep(len(held), fmt.Sprintf(reason, s.origin.Folder, len(held)))
	}
	return nil
}

// emptyReason is the format of the note on an empty folder, with its name and the number of its documents.
const emptyReason = "%s is empty; in case it is only not mounted, its %d documents stay"

func wasHeld(doc *storedDocument) bool { return doc.Held != "" }

// findMissing returns the documents whose files don't exist, or have become empty, as a file is when its copying has
// just begun. An ignored file is not missing.
func (s *folderSync) findMissing(ctx context.Context, docs []*storedDocument) ([]*storedDocument, error) {
	alwaysEmpty, err := s.findUnchanged(ctx, filter(docs, s.isEmptied))
	return filter(docs, func(doc *storedDocument) bool {
		if s.isGone(doc) {
			return !s.mayExist(doc.File)
		}
		return s.isEmptied(doc) && !alwaysEmpty[doc.File]
	}), err
}

// lacksMany reports whether a copy lacks more files than a fresh checkout usually does. It counts files rather than
// documents, so that one removed table is one file, and doesn't count those that are known to be renamed.
func (s *folderSync) lacksMany(missing, all []*storedDocument) bool {
	files := s.filesOf(missing)
	for doc := range s.renamed {
		delete(files, doc.File)
	}
	return len(files) > maxVanished || sameShare*len(files) > len(s.filesOf(all))
}

// hasOtherInode reports whether the inodes prove that a document is not from this folder.
func (s *folderSync) hasOtherInode(doc *storedDocument) bool {
	return s.origin.inode() != "" && doc.inode() != "" && doc.inode() != s.origin.inode()
}

// isRenamedAway reports whether the documents' folder lies beside this one under another name, and this one has none
// of its texts. Files with the same names would otherwise count as edits, and take over the added metadata. Without
// such metadata they do count as edits, as when a generated folder replaces its previous version.
func (s *folderSync) isRenamedAway(docs []*storedDocument) bool {
	docs = filter(docs, s.hasOtherInode)
	if !slices.ContainsFunc(docs, func(doc *storedDocument) bool { return doc.added != nil }) {
		return false
	}
	inodes := map[string]bool{}
	for _, doc := range docs {
		inodes[doc.inode()] = true
	}
	parent := filepath.Dir(s.origin.Folder)
	entries, _ := os.ReadDir(parent) // if it can't be read, the files decide
	isBeside := slices.ContainsFunc(entries, func(entry fs.DirEntry) bool {
		return entry.IsDir() && inodes[inodeOf(filepath.Join(parent, entry.Name()))]
	})
	return isBeside && !s.hasUnchanged(s.filesOf(docs))
}

// findNamesakes returns the documents of another folder for which this one has a file with the same name, but other
// content, such as README.md. A file with the same content keeps its documents, or its text would be stored twice.
func (s *folderSync) findNamesakes(ctx context.Context, docs []*storedDocument) ([]*storedDocument, error) {
	docs = filter(docs, func(doc *storedDocument) bool {
		return s.hasOtherInode(doc) && !s.isGone(doc) && !s.isEmptied(doc)
	})
	unchanged, err := s.findUnchanged(ctx, docs)
	return filter(docs, func(doc *storedDocument) bool { return !unchanged[doc.File] }), err
}

// subfolder is a subfolder, or the folder itself, that has lost files.
type subfolder struct {
	dir     string // below the folder; "." for itself
	docs    []*storedDocument
	wasHeld bool // an earlier run has held docs back because of dir
}

// holdBackInSubfolders holds back the documents of missing files whose subfolders exist, but are empty or were
// replaced. A mount point looks like that, and the folder's inode doesn't show what is mounted below it.
func (s *folderSync) holdBackInSubfolders(ctx context.Context) error {
	doubtful, err := s.emptyOrReplaced(ctx, s.subfoldersToCheck())
	if err != nil {
		return err
	}
	// The two kinds are counted apart, so that a drive that is missing for a while doesn't get other documents marked.
	emptied := s.count(s.isEmptied)
	replaced := 0
	for _, sub := range doubtful {
		if s.isEmpty(sub.dir) {
			emptied += len(sub.docs)
		} else {
			replaced += len(sub.docs)
		}
	}
	s.manyEmptied = emptied > maxVanished
	for _, sub := range doubtful {
		many := replaced > maxVanished
		if s.isEmpty(sub.dir) {
			many = s.manyEmptied
		}
		if many || sub.wasHeld {
			s.holdSubfolder(sub)
		}
	}
	return nil
}

// subfoldersToCheck returns the subfolders for which documents may have to be held back, with all documents that they
// had. Each comes before its own subfolders.
func (s *folderSync) subfoldersToCheck() (found []subfolder) {
	// The documents that were held back are judged apart from those of the files that have come since.
	type group struct{ dir, held string }
	docs := map[group][]*storedDocument{}
	hasLost := map[group]bool{}
	for _, doc := range s.own {
		held := doc.Held
		if held == heldForOtherFolder || held == heldForIncompleteCopy {
			held = "" // these marks say nothing about a subfolder
		}
		for dir := range parents(doc.File) {
			g := group{dir, held}
			docs[g] = append(docs[g], doc)
			hasLost[g] = hasLost[g] || s.isGone(doc)
			if dir == held {
				held = "" // in the folders above, it counts like any other document
			}
		}
	}
	many := s.count(s.isGone)+s.count(s.isEmptied) > maxVanished
	for g := range docs {
		sub := subfolder{dir: g.dir, docs: docs[g], wasHeld: g.held == g.dir}
		mayBeHeld := many && hasLost[g]
		if sub.wasHeld || mayBeHeld {
			found = append(found, sub)
		}
	}
	slices.SortFunc(found, func(a, b subfolder) int { return strings.Compare(prefixOf(a.dir), prefixOf(b.dir)) })
	return found
}

// emptyOrReplaced returns the subfolders that are empty or were replaced, each with only the documents that it has
// lost. A document is listed with the outermost of them.
func (s *folderSync) emptyOrReplaced(ctx context.Context, subfolders []subfolder) (found []subfolder, err error) {
	listed := map[*storedDocument]bool{}
	for _, sub := range subfolders {
		// A mount point stays when its drive goes, so a subfolder that doesn't exist was deleted or renamed.
		if !s.isFolder(sub.dir) || s.isSameSubfolder(sub) {
			continue
		}
		// Its files may have been renamed. To find that out is expensive, so it comes last.
		if err := s.findRenamed(ctx); err != nil {
			return nil, err
		}
		if s.isSameSubfolder(sub) {
			continue
		}
		sub.docs = filter(sub.docs, func(doc *storedDocument) bool {
			return s.isGone(doc) && s.renamed[doc] == "" && !listed[doc]
		})
		for _, doc := range sub.docs {
			listed[doc] = true
		}
		if len(sub.docs) > 0 {
			found = append(found, sub)
		}
	}
	return found, nil
}

// isSameSubfolder reports whether a subfolder isn't empty, and is the one that its documents came from.
func (s *folderSync) isSameSubfolder(sub subfolder) bool {
	if s.isEmpty(sub.dir) {
		return false
	}
	if sub.dir == "." {
		return true // holdBackInCopy has judged the folder itself
	}
	hasRenamed := slices.ContainsFunc(sub.docs, func(doc *storedDocument) bool { return s.isRenamedInto(sub.dir, doc) })
	return hasRenamed || s.hasUnchanged(s.filesOf(sub.docs)) || s.hasNamesOf(sub.dir, sub.docs)
}

// isRenamedInto reports whether findRenamed has found a document in a file below dir.
func (s *folderSync) isRenamedInto(dir string, doc *storedDocument) bool {
	file := s.renamed[doc]
	return file != "" && strings.HasPrefix(file, prefixOf(dir))
}

// hasNamesOf reports whether one in sameShare of the documents' files is below dir, by its name or as a renamed file.
// It compares base names, which the files of a renamed subfolder keep even if they are edited.
func (s *folderSync) hasNamesOf(dir string, docs []*storedDocument) bool {
	found := map[string]bool{}
	for _, doc := range docs {
		if s.isRenamedInto(dir, doc) {
			found[doc.File] = true
		}
	}
	names := map[string]int{}
	for _, file := range s.filesIn(dir) {
		names[path.Base(file)]++
	}
	had := s.filesOf(docs)
	for file := range had {
		if name := path.Base(file); !found[file] && names[name] > 0 {
			names[name]--
			found[file] = true
		}
	}
	return sameShare*len(found) >= len(had)
}

// holdSubfolder holds back the documents that an empty or replaced subfolder has lost.
func (s *folderSync) holdSubfolder(sub subfolder) {
	empty := s.isEmpty(sub.dir)
	for _, doc := range sub.docs {
		s.setAside(doc)
		doc.holdFor = doc.Held
		// The new files will have documents too. Without a mark, the next run would recognise the subfolder by them.
		if !empty {
			doc.holdFor = sub.dir
		}
	}
	reason := "%s seems to be another folder now; in case the earlier one has moved, its %d documents stay"
	if empty {
		reason = emptyReason
	}
	s.keep(len(sub.docs), fmt.Sprintf(reason, filepath.Join(s.origin.Folder, sub.dir), len(sub.docs)))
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

// filter returns a new slice with the documents for which a condition holds.
func filter(docs []*storedDocument, is func(*storedDocument) bool) (found []*storedDocument) {
	for _, doc := range docs {
		if is(doc) {
			found = append(found, doc)
		}
	}
	return found
}

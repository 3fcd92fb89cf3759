package files

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"hash"
	"io"
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Up to the first release of format level 13, snipctl has stored one of these hashes with each document of a folder.
// They tell a later release that a file or a row is unchanged, even if a user has corrected its document since.

// UsualWindow is the window that snipctl assumes if its token may not read that of the collection's model. It is that
// of the smallest common models.
const UsualWindow = 256

// EarlierHashes returns the hashes that a file with one document may have had, with any version of its reader. There
// are none for other files, or if it can't be read.
func (o *Options) EarlierHashes(name string, open func() (io.ReadCloser, error)) (all []string) {
	if !IsOneDocument(name) {
		return nil
	}
	var hashes []hash.Hash
	var writers []io.Writer
	for v := VersionOf(name); v > 0; v-- {
		for _, window := range slices.Compact([]int{o.Window, UsualWindow}) {
			// Up to format level 12, the encoding had this default.
			for _, encoding := range slices.Compact([]string{o.Encoding, cmp.Or(o.Encoding, "windows-1252")}) {
				h := sha256.New()
				h.Write([]byte(snippet.Sprintf("%d %d %d %q %q %q %q\n",
					v, cmp.Or(o.Target, DefaultTarget), window, encoding, o.Kind, o.ID, o.Title)))
				hashes = append(hashes, h)
				writers = append(writers, h)
			}
		}
	}
	file, err := open()
	if err != nil {
		return nil
	}
	defer file.Close()
	if _, err := io.Copy(io.MultiWriter(writers...), file); err != nil {
		return nil
	}
	for _, h := range hashes {
		all = append(all, hex.EncodeToString(h.Sum(nil)[:16]))
	}
	return all
}

// EarlierHashes returns the hashes that the document may have had under an id, if its file has several. They covered
// its JSON before Divide, with the texts in either form.
func (d *Document) EarlierHashes(id string) (all []string) {
	withSnippets := d.Whole()
	withSnippets.ID = id
	withContent := withSnippets
	withContent.Snippets = nil
	withContent.Content = d.Texts()
	for _, doc := range []any{withSnippets, withContent} {
		encoded, _ := json.Marshal(doc) // the write reports an error
		sum := sha256.Sum256(encoded)
		all = append(all, hex.EncodeToString(sum[:16]))
	}
	return all
}

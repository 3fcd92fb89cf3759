package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"net/http"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/files/store"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Some documents must be written together or not at all. If a row gets another number or a file another name, the write
// that takes the old id removes a text which only another write stores again. The parts of a continued text must be of
// one version. If a quota may refuse some of these writes, they are left to retryRefused, which writes all or none.

// withoutGroups yields the items, except for those that must be written together and may not fit the quota. With a
// quota, the changed items come last, or whenever maxHeldBytes of them are waiting.
func (s *folderSync) withoutGroups(
	ctx context.Context, l *store.Loader, items iter.Seq[files.Item],
) iter.Seq[files.Item] {
	return func(yield func(files.Item) bool) {
		var waiting []files.Item
		waitingBytes := 0
		stop := func(item files.Item, err error) {
			yield(files.Item{Number: item.Number, Err: fmt.Errorf("%w: %w", files.ErrInput, err)})
		}
		flush := func() bool {
			rest, err := s.postponeGroups(ctx, l, waiting)
			if err != nil {
				stop(waiting[0], err)
				return false
			}
			for _, item := range rest {
				if !yield(item) {
					return false
				}
			}
			waiting = nil
			waitingBytes = 0
			return true
		}
		for item := range items {
			isChanged := item.Err == nil
			if isChanged { // a sync without changes needn't know the quota
				if err := s.readQuota(ctx); err != nil {
					stop(item, err)
					return
				}
			}
			if isChanged && *s.quota != (wire.Quota{}) {
				waiting = append(waiting, item)
				waitingBytes += item.Size()
				if waitingBytes > maxHeldBytes && !flush() {
					return
				}
				continue
			}
			// The run ends at this error, so the items that were read before it must come first.
			if errors.Is(item.Err, files.ErrInput) && !flush() {
				return
			}
			if !yield(item) {
				return
			}
		}
		flush()
	}
}

// postponeGroups records the items that must be written together as refused, unless the quota has room for all items in
// any order. It returns the others.
func (s *folderSync) postponeGroups(
	ctx context.Context, l *store.Loader, items []files.Item,
) (rest []files.Item, err error) {
	if s.refusedBytes > maxHeldBytes { // no more documents can be kept in memory for retryRefused
		return items, nil
	}
	replaced := make([]*storedDocument, len(items)) // nil for a new document
	var unread []*storedDocument
	for i := range items {
		if key, _ := s.keys(&items[i]); s.own[key] != nil {
			replaced[i] = s.own[key]
			unread = append(unread, s.own[key])
		}
	}
	if err := s.readTexts(ctx, unread); err != nil {
		return nil, err
	}
	pairs := findPairs(items, replaced)
	if len(pairs) == 0 {
		return items, nil
	}
	docs := make([]*files.Document, len(items)) // nil for an item beyond a limit, which the run reports
	var writable []*files.Document
	for i, item := range items {
		item.Doc.Owner = cmp.Or(item.Doc.Owner, s.options.Owner)
		if doc, err := item.Divide(); err == nil {
			docs[i] = &doc
			writable = append(writable, &doc)
		}
	}
	if fits, err := l.FitsInAnyOrder(ctx, writable); fits || err != nil {
		return items, err
	}
	grouped := make([]bool, len(items))
	for _, pair := range pairs {
		s.joinGroups(items[pair[0]].File, items[pair[1]].File)
		grouped[pair[0]] = true
		grouped[pair[1]] = true
	}
	for i, item := range items {
		if !grouped[i] || docs[i] == nil {
			rest = append(rest, item)
			continue
		}
		key, _ := s.keys(&item)
		failure := Failure{item.Number, item.Doc.ID, http.StatusForbidden, string(wire.CodeQuotaExceeded),
			"the quota has no room for it and the documents that must be written with it, so that no text is lost"}
		group := s.groupOf(item.File)
		s.refused[group] = append(s.refused[group], &refusal{sentDocument{*docs[i], item.File}, key, failure, true})
		s.refusedBytes += docs[i].Bytes
	}
	return rest, nil
}

// findPairs returns the indexes of the items that must be written together. replaced has the stored document of each
// item, with its text.
func findPairs(items []files.Item, replaced []*storedDocument) (pairs [][2]int) {
	// newTexts has the hash of each item's text, or "" if its document has that text already. gaining and losing find,
	// by such a hash, the item whose document gets the text, and the one whose document loses it.
	newTexts := make([]string, len(items))
	gaining := map[string]int{}
	losing := map[string]int{}
	for i := range items {
		hash := store.TextHash(store.TextsOf(&items[i].Doc))
		if replaced[i] != nil && replaced[i].text.hash == hash {
			continue
		}
		newTexts[i] = hash
		gaining[hash] = i
		if replaced[i] != nil {
			losing[replaced[i].text.hash] = i
		}
	}
	// Several items may have the same text, and the maps have only one of them. So each item looks in both directions.
	for i, hash := range newTexts {
		if hash == "" {
			continue
		}
		if from, ok := losing[hash]; ok {
			pairs = append(pairs, [2]int{i, from})
		}
		if replaced[i] == nil {
			continue
		}
		if to, ok := gaining[replaced[i].text.hash]; ok {
			pairs = append(pairs, [2]int{i, to})
		}
	}

	// The changed parts of one text belong together, also if its first part is unchanged and not among the items.
	firstPart := map[string]int{}
	for i := range items {
		path := store.TextPath(items[i].Doc.Metadata)
		if first, ok := firstPart[path]; ok && items[first].File == items[i].File {
			pairs = append(pairs, [2]int{first, i})
		} else if path != "" {
			firstPart[path] = i
		}
	}
	return pairs
}

// joinGroups is the union of the union-find forest s.groups.
func (s *folderSync) joinGroups(file, other string) {
	a, b := s.groupOf(file), s.groupOf(other)
	root := min(a, b)
	s.groups[a] = root
	s.groups[b] = root
}

// groupOf returns the file that stands for all files whose documents are written together with those of this one.
func (s *folderSync) groupOf(file string) string {
	for s.groups[file] != "" && s.groups[file] != file {
		file = s.groups[file]
	}
	return file
}

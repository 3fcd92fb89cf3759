package httpapi

import (
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"sync"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/internal/facts"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/storage/feed"
	"github.com/snipdb/snipdb/storage/snippet"
)

// No filter can select the former versions whose text has been edited, and which are thus current. So a node looks for
// them in the change feed of each owner whose reads meet many former versions, and caches what it has found. It then
// reads each version once, instead of in every recall.

const (
	// editedPage is how many changes are read at a time.
	editedPage = 100
	// maxEditedPages bounds the pages that one request reads. The next request continues there.
	maxEditedPages = 100
	// maxEditedFeeds and maxEditedHashes, which is per feed, bound the cache to about 25 MiB. A feed with more edited
	// versions is never complete. Its owner's searches are then slower, and find those only among the best 1,000 hits.
	maxEditedFeeds  = 4_096
	maxEditedHashes = 64
)

// editedVersions is the node's cache. Its zero value is empty.
type editedVersions struct {
	mu    sync.Mutex
	feeds map[editedKey]editedFeed
}

// editedKey names a feed. The zero owner stands for the whole collection.
type editedKey struct {
	collection string
	owner      snippet.Owner
}

// editedFeed is what a feed has had up to a cursor. It may name versions that have since been deleted.
type editedFeed struct {
	cursor   string
	hashes   []string
	overflow bool
}

func (e *editedVersions) get(key editedKey) editedFeed {
	e.mu.Lock()
	defer e.mu.Unlock()
	f := e.feeds[key]
	f.hashes = slices.Clone(f.hashes)
	return f
}

// put stores a feed's state. A concurrent request may overwrite it with an earlier one, which only repeats some work.
func (e *editedVersions) put(key editedKey, f editedFeed) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.feeds == nil {
		e.feeds = map[editedKey]editedFeed{}
	}
	delete(e.feeds, key)
	for victim := range e.feeds { // random eviction
		if len(e.feeds) < maxEditedFeeds {
			break
		}
		delete(e.feeds, victim)
	}
	e.feeds[key] = f
}

func (s *factStore) Edited(ctx context.Context, owners []snippet.Owner) (hashes []string, complete bool, _ error) {
	needsNoLeader := s.want.Level != contract.Linearizable && s.want.MinIndex == 0
	if needsNoLeader && s.c.s.sharded() { // the feed of several shards is linearizable at every level
		return nil, false, nil
	}
	if len(owners) == 0 {
		owners = []snippet.Owner{s.c.scope}
	}
	pages := 0
	for _, owner := range owners {
		key := editedKey{s.c.collection, owner}
		f := s.c.s.edited.get(key)
		for more := true; more; pages++ {
			if pages == maxEditedPages {
				return nil, false, nil
			}
			var err error
			if more, err = s.readEdited(ctx, key, &f); err != nil {
				return nil, false, err
			}
			s.c.s.edited.put(key, f)
		}
		if f.overflow {
			return nil, false, nil
		}
		hashes = append(hashes, f.hashes...)
	}
	return hashes, true, nil
}

// readEdited advances f by a page of its feed.
func (s *factStore) readEdited(ctx context.Context, key editedKey, f *editedFeed) (more bool, err error) {
	in := &feed.Request{Collection: key.collection, Owner: key.owner, Limit: editedPage}
	if f.cursor != "" {
		if in.Cursor, err = feed.ParseCursor(f.cursor, in.Collection, in.Owner); err != nil {
			return false, err
		}
	}
	defer s.c.rows.Rewind(s.c.rows.Used())
	page, err := budget.Read(ctx, func(ctx context.Context) (*feed.Page, error) {
		return s.c.s.backend.Changes(ctx, s.want, in)
	})
	if errors.Is(err, feed.ErrExpired) || errors.Is(err, feed.ErrNoCollection) {
		*f = editedFeed{}
		return errors.Is(err, feed.ErrExpired), nil
	}
	if err != nil {
		return false, query.Waited(s.want, err)
	}
	defer page.Close()
	for _, part := range page.Parts {
		for _, change := range part.Changes {
			doc := change.Document
			if doc == nil {
				continue
			}
			texts := textsOf(ctx, part.Reader, part.From.Collection, doc, doc.SnippetCount)
			switch hash, isEdited, err := facts.EditedHash(doc.Metadata, texts); {
			case err != nil:
				return false, err
			case !isEdited, slices.Contains(f.hashes, hash):
			case len(f.hashes) == maxEditedHashes, len(hash) > 2*sha256.Size: // anybody can write that field
				f.overflow = true
			default:
				f.hashes = append(f.hashes, hash)
			}
		}
	}
	f.cursor = page.End.Encode(in.Collection, in.Owner)
	return page.More, nil
}

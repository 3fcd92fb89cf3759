package embedder

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/storage/snippet"
)

// This file finds the sample of compare.go: a stored text together with the vector that an embedder has made of it.

const (
	// The first page of documents is short, because it usually has the sample.
	firstSamplePage, laterSamplePages = 8, 100
	// maxSampleDocuments limits the documents that are tried at either end of a collection. A leader begins a backlog
	// with the recent texts, so the limit reaches beyond those.
	maxSampleDocuments = 2 * recent
	// sampleSnippets is how many snippets of a document are tried.
	sampleSnippets = 4
)

// sampleDigest identifies a sample. It is zero for none.
type sampleDigest [sha256.Size]byte

func digestOf(sample *embeddedText) sampleDigest {
	if sample == nil {
		return sampleDigest{}
	}
	return sha256.Sum256(fmt.Appendf(nil, "%+q %+q %x", sample.title, sample.content, []byte(sample.vector)))
}

var errVectorsReplaced = errors.New("the vectors are being replaced")

// readSample returns the sample of a collection, or nil if it finds none. It reads other shards only if this one has
// none.
func (e *Embedders) readSample(c *snippet.Collection) (sample *embeddedText, err error) {
	ctx, cancel := context.WithTimeout(e.ctx, otherShardsTimeout)
	defer cancel()
	read := func(view snippet.Reader, now *snippet.Collection) (err error) {
		if now.VectorSpace() != c.VectorSpace() || now.StaleBelow > 0 {
			return errVectorsReplaced
		}
		// The least recently written text is the least likely to have got its vector after a change of the model.
		sample, err = findSample(ctx, view, now, snippet.ByUpdated)
		if sample == nil && err == nil {
			sample, err = findSample(ctx, view, now, snippet.ByUpdatedDesc)
		}
		return err
	}
	if err := e.node.ReadCollection(ctx, c.Name, false, read); err != nil || sample != nil {
		return sample, err
	}
	shards, err := e.node.CollectionInShards(ctx, c.Name)
	if err != nil {
		return nil, err
	}
	// Shards drop their old vectors at their own pace, and such a vector would prove the wrong model.
	if slices.ContainsFunc(shards, func(part *snippet.Collection) bool { return part.StaleBelow > 0 }) {
		return nil, errVectorsReplaced
	}
	err = e.node.ReadCollection(ctx, c.Name, true, read)
	return sample, err
}

// findSample returns a text whose vector an embedder has made, from the first document in the given order that has one.
// It prefers a short text, which is cheaper to embed, and less likely to have been truncated.
func findSample(
	ctx context.Context, view snippet.Reader, c *snippet.Collection, order snippet.Order,
) (sample *embeddedText, err error) {
	q := snippet.ListQuery{Order: order, Limit: firstSamplePage}
	for listed := 0; listed < maxSampleDocuments; {
		page, err := view.Documents(ctx, c.ID, q)
		if err != nil {
			return nil, err
		}
		for _, d := range page.Documents {
			snippets, err := view.Snippets(ctx, c.ID, &d, 0, sampleSnippets, true)
			if err != nil {
				return nil, err
			}
			for _, s := range snippets {
				isShorter := sample == nil || len(s.Content) < len(sample.content)
				if isShorter && isReproducible(&d, &s) {
					sample = &embeddedText{d.Title, s.Content, s.Vector}
				}
			}
			if sample != nil {
				return sample, nil
			}
		}
		if page.NextCursor == "" {
			break
		}
		listed += q.Limit
		q.Limit = laterSamplePages
		q.Cursor = page.NextCursor
	}
	return nil, nil
}

// isReproducible reports whether the embedder of a snippet would make its vector again. Earlier releases didn't
// compose a text first.
func isReproducible(d *snippet.Document, s *snippet.Snippet) bool {
	isEmbedders := s.ByEmbedder && len(s.Vector) > 0 && strings.TrimSpace(s.Content) != ""
	return isEmbedders && (s.Composed || isComposed(d.Title, s.Content))
}

package shards

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Exports, lists, multi-gets and the change feed find a page of documents, and then read the snippets of one document
// after the other. An RPC for each would cost ten times as much as the reading. So the RPC for one document reads
// ahead: it also returns the first snippets of the page's next documents in that shard.

const (
	// firstSnippets is how many snippets of a document are sent before they are requested. Most documents have no more.
	firstSnippets = 16
	// readAheadBytes limits the size of a read-ahead. It is small, because the requested snippets alone may nearly fill
	// the response.
	readAheadBytes = 256 << 10
	// snippetOverhead is about the size of a snippet without its text and vector, in bytes.
	snippetOverhead = 256
)

// readAhead is the state of the read-ahead from one remote view.
type readAhead struct {
	// expected has the ids of the documents that haven't been fetched, in the order in which they will probably be
	// read. Each document is read ahead at most once, which bounds the waste if the caller reads in a different order.
	expected []string
	// fetched has the first snippets of the documents of the last read-ahead, by id.
	fetched map[string][]snippet.Snippet
}

// expect names the documents whose snippets may be read next. It fetches nothing, because many lists need no snippets.
func (rv *remoteView) expect(ids []string) {
	rv.texts = readAhead{expected: ids}
	rv.vectors = readAhead{expected: ids}
}

// expect passes each id to the remote view of the shard that has the document. All ids must be in v.locations.
func (v *view) expect(ids []string) {
	byShard := map[string][]string{}
	for _, id := range ids {
		shard := v.locations[id].shard
		byShard[shard] = append(byShard[shard], id)
	}
	for shard, remote := range v.remotes {
		remote.expect(byShard[shard])
	}
}

func (rv *remoteView) snippets(
	ctx context.Context, collection string, d *snippet.Document, from, limit int, withVectors bool,
) ([]snippet.Snippet, error) {
	rv.mu.Lock()
	defer rv.mu.Unlock()
	limit = min(limit, d.SnippetCount-from)
	if limit <= 0 {
		return nil, nil
	}
	ahead := &rv.texts
	if withVectors {
		ahead = &rv.vectors
	}
	if first := ahead.fetched[d.ID]; from+limit <= len(first) {
		return slices.Clip(first[from : from+limit]), nil
	}
	in := &readRequest{Collection: collection, Document: d.ID, From: from, Limit: limit, Vectors: withVectors}
	if at := slices.Index(ahead.expected, d.ID); at >= 0 && from == 0 {
		in.Ahead = ahead.expected[at+1:]
	}
	out, err := rv.call(ctx, in)
	if err != nil {
		return nil, err
	}
	if len(in.Ahead) > 0 {
		ahead.keep(in.Ahead, out.Ahead)
	}
	return out.Snippets, nil
}

// keep stores the result of a read-ahead. snippets[i] belongs to ids[i], and snippets may be shorter than ids.
func (a *readAhead) keep(ids []string, snippets [][]snippet.Snippet) {
	n := min(len(ids), len(snippets))
	*a = readAhead{fetched: make(map[string][]snippet.Snippet, n)}
	for i, id := range ids[:n] {
		a.fetched[id] = snippets[i]
	}
	if n > 0 { // stop asking a node that reads nothing ahead
		a.expected = ids[n:]
	}
}

// readFirstSnippets serves a read-ahead. It returns the first snippets of each document, up to readAheadBytes.
func readFirstSnippets(
	ctx context.Context, v View, coll uint32, ids []string, withVectors bool,
) ([][]snippet.Snippet, error) {
	var all [][]snippet.Snippet
	size := 0
	for _, id := range ids {
		var first []snippet.Snippet
		d, err := v.Document(coll, id)
		if err == nil && d != nil {
			first, err = v.Snippets(ctx, coll, d, 0, firstSnippets, withVectors)
		}
		if err != nil {
			return nil, err
		}
		size += snippetsBytes(first) + d.LargeBytes() // large metadata isn't sent, but takes long to read
		if size > readAheadBytes {
			if len(all) == 0 { // an empty result would mean that this node doesn't support read-ahead
				all = append(all, nil)
			}
			break
		}
		all = append(all, first)
	}
	return all, nil
}

func snippetsBytes(snippets []snippet.Snippet) (size int) {
	for i := range snippets {
		size += snippetOverhead + len(snippets[i].Content) + len(snippets[i].Vector)
	}
	return size
}

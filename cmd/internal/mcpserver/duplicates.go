package mcpserver

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/google/uuid"
	"golang.org/x/text/unicode/norm"

	"github.com/snipdb/snipdb/cmd/internal/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// A duplicate is a memory with the same owner and text, and with metadata that doesn't conflict. "Allergic to
// penicillin." about Ana is no duplicate of the same text about Ben.

// maxCollisions is how many derived ids a call tries in vain before it takes a random one. An id stays taken if its
// memory is overwritten with another text, and an agent may do that over and over.
const maxCollisions = 8

// canonical returns the form in which texts are compared: trimmed, and composed (Unicode NFC).
func canonical(text string) string { return norm.NFC.String(strings.TrimSpace(text)) }

func hashOf(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

// hashesOf returns the values of hashField that a memory with this text may have. Earlier releases hashed a text as it
// was written, so the decomposed form and the given one are among them.
func hashesOf(text string) []string {
	text = strings.TrimSpace(text)
	hashes := []string{hashOf(norm.NFC.String(text)), hashOf(norm.NFD.String(text)), hashOf(text)}
	slices.Sort(hashes)
	return slices.Compact(hashes)
}

// withText returns the owner's memories that have the call's text, with their snippets. It compares the texts too,
// because another program may have edited a memory without changing its hash.
func (r *rememberCall) withText(ctx context.Context, owner *wire.Owner) ([]wire.Document, error) {
	var docs []wire.Document
	for _, hash := range hashesOf(r.in.Text) {
		listed, err := r.m.list(ctx, r.cl, client.ListQuery{
			Filter:       client.Filter{Owner: owner, Metadata: map[string]string{hashField: hash}},
			WithSnippets: true,
		})
		if err != nil {
			return nil, err
		}
		docs = append(docs, listed...)
	}
	docs = slices.DeleteFunc(docs, func(doc wire.Document) bool {
		return canonical(joinSnippets(&doc, doc.Snippets)) != canonical(r.in.Text)
	})
	if owner != nil || !anyOwned(docs) {
		return docs, nil
	}
	// A listing without an owner has the memories of all owners, unless the token is for one.
	_, _, err := r.cl.GetCollection(ctx, r.m.collection, remote.Linearizable)
	if remote.IsForbidden(err) { // only a token for one owner can list documents, but not read the settings
		return docs, nil
	}
	return ownedBy(nil, docs), err
}

// duplicate returns the one of the memories with the call's text that the call means, or nil if it means a new one.
func (r *rememberCall) duplicate(
	ctx context.Context, sameText, replaced []wire.Document, inherited fields,
) (*wire.Document, error) {
	var candidates []*wire.Document
	var itself *wire.Document
	for i := range sameText {
		doc := &sameText[i]
		switch {
		case !userFields(doc).agreesWith(r.fields):
		case slices.Contains(r.in.Replaces, doc.ID):
			itself = doc
		default:
			candidates = append(candidates, doc)
		}
	}
	wanted, _ := r.fields.merge(inherited)
	slices.SortStableFunc(candidates, func(a, b *wire.Document) int { return compareFit(a, b, wanted) })
	for _, doc := range candidates {
		if userFields(doc).agreesWith(inherited) {
			return doc, nil
		}
	}
	// The candidates conflict with what the call would inherit. That is normal among the versions of one memory.
	for _, doc := range candidates {
		related, err := r.isVersionOf(ctx, doc, replaced)
		if err != nil || related {
			return doc, err
		}
	}
	if len(candidates) == 0 || !isCurrent(candidates[0]) {
		return itself, nil
	}
	// It may be the correction, with "city": "Lyon" for "Porto", or another fact, with "person": "Ben" for "Ana".
	_, conflicts := userFields(candidates[0]).merge(inherited)
	return nil, fmt.Errorf("nothing was stored: the memory %q has this text, but other values for %q than the memory "+
		"to replace. Call again with the right values in metadata", candidates[0].ID, conflicts)
}

// compareFit orders duplicates, the best first: a current one, then the one whose fields differ least from the wanted.
func compareFit(a, b *wire.Document, wanted fields) int {
	if isCurrent(a) != isCurrent(b) {
		if isCurrent(a) {
			return -1
		}
		return 1
	}
	missing := func(doc *wire.Document) int { return len(wanted.without(userFields(doc).names()...)) }
	return cmp.Or(cmp.Compare(missing(a), missing(b)), cmp.Compare(len(userFields(a)), len(userFields(b))))
}

// isVersionOf reports whether a memory is a former version of one of the replaced, or has replaced one already.
func (r *rememberCall) isVersionOf(ctx context.Context, doc *wire.Document, replaced []wire.Document) (bool, error) {
	if slices.ContainsFunc(replaced, func(old wire.Document) bool { return successorID(&old) == doc.ID }) {
		return true, nil
	}
	current, err := r.m.currentID(ctx, r.cl, doc)
	return slices.Contains(r.in.Replaces, current), err
}

// newID returns the id for a new memory. It is derived from the text (content addressing), so that calls which have all
// found no duplicate choose the same id. Only one of them can create it, and the others find it when they start over.
func (r *rememberCall) newID(sameText []wire.Document) string {
	if len(r.collisions) >= maxCollisions {
		return uuid.NewString()
	}
	const customVersion = 8 // RFC 9562, section 5.8
	for n := 0; ; n++ {
		name := fmt.Appendf(nil, "%q %d", remote.DocumentKey(r.hash, r.owner), n)
		id := uuid.NewHash(hmac.New(sha256.New, []byte(r.idKey)), uuid.Nil, name, customVersion).String()
		if !r.collisions[id] && withID(sameText, id) == nil {
			return id
		}
	}
}

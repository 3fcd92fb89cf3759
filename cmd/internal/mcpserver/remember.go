package mcpserver

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// The fields of the metadata that remember sets.
const (
	tagsField = "tags"
	// hashField has the SHA-256 of the trimmed text, by which duplicates are found. It also marks a document whose
	// snippets concatenate to the text; those of other documents are separate paragraphs.
	hashField = "text_sha256"
)

// maxDays bounds the lifetime of a memory, so that its expiry time is valid.
const maxDays = 36_500

type rememberInput struct {
	Text     string                     `json:"text" jsonschema:"what to remember, understandable without this conversation: names instead of pronouns, dates instead of 'yesterday'. One fact or topic; for another one, call the tool again"`
	Title    string                     `json:"title,omitempty" jsonschema:"a short title, for longer texts"`
	Tags     []string                   `json:"tags,omitempty" jsonschema:"a few words to filter by, such as a project's name"`
	Metadata map[string]json.RawMessage `json:"metadata,omitempty" jsonschema:"other fields to filter by, such as {\"person\": \"Ada\"}"`
	ID       string                     `json:"id,omitempty" jsonschema:"the id of a memory to replace, with its title and tags"`
	Owner    string                     `json:"owner,omitempty" jsonschema:"with id: the owner of that memory, if its search result has one"`
	Days     float64                    `json:"days,omitempty" jsonschema:"forget it after so many days; by default, it is kept"`
}

type rememberOutput struct {
	ID    string `json:"id"`
	Owner string `json:"owner,omitempty"` // absent with --owner
	notes
}

func (m *memories) remember(ctx context.Context, cl *client.Client, in rememberInput) (*rememberOutput, error) {
	if strings.TrimSpace(in.Text) == "" {
		return nil, errors.New("the text is empty")
	}
	if in.Days < 0 {
		return nil, errors.New("days must be above 0")
	}
	in.Tags = splitCommas(in.Tags)
	sum := sha256.Sum256([]byte(strings.TrimSpace(in.Text)))
	hash := hex.EncodeToString(sum[:])
	if in.ID == "" {
		// Models call tools in parallel, sometimes twice with the same text. Without the lock, both calls would find no
		// duplicate and both would store it. The locks are striped by hash, so that other texts rarely wait.
		lock := &m.remembering[int(sum[0])%len(m.remembering)]
		lock.Lock()
		defer lock.Unlock()
		known, err := m.withText(ctx, cl, in.Text, hash)
		if err != nil {
			return nil, err
		}
		if known != nil {
			// If the memory was deleted or has expired since it was found, it is saved as a new one.
			if out, err := m.refresh(ctx, cl, known, in, hash); !client.IsNotFound(err) {
				return out, err
			}
		}
	}
	return m.save(ctx, cl, in, hash)
}

// splitCommas accepts "a, b" for two tags. The same happens in a search, so a tag with a comma is still found.
func splitCommas(given []string) (tags []string) {
	if len(given) != 1 {
		return given
	}
	for tag := range strings.SplitSeq(given[0], ",") {
		tag = strings.TrimSpace(tag)
		if tag != "" {
			tags = append(tags, tag)
		}
	}
	return tags
}

// metadata returns the metadata of the memory.
func (in *rememberInput) metadata(hash string) (json.RawMessage, error) {
	fields := map[string]any{}
	for name, value := range in.Metadata {
		fields[name] = value
	}
	fields[hashField] = hash
	if len(in.Tags) > 0 {
		fields[tagsField] = in.Tags
	}
	return json.Marshal(fields)
}

// expiry returns when the memory expires; nil: never.
func (in *rememberInput) expiry() *wire.Time {
	if in.Days == 0 || in.Days > maxDays {
		return nil
	}
	return &wire.Time{Time: time.Now().Add(time.Duration(in.Days * float64(24*time.Hour)))}
}

// save writes the memory, and waits for its vectors so that the next search finds it.
func (m *memories) save(
	ctx context.Context, cl *client.Client, in rememberInput, hash string,
) (*rememberOutput, error) {
	metadata, err := in.metadata(hash)
	if err != nil {
		return nil, err
	}
	owner := m.owner
	if in.ID != "" {
		owner, err = m.ownerOr(in.Owner)
		if err != nil {
			return nil, err
		}
	}
	doc := wire.DocumentInput{
		ID: in.ID, Owner: owner, Title: in.Title, Metadata: metadata, ExpiresAt: in.expiry(),
		Content: wire.Content{in.Text}, Split: true, Verbatim: true,
	}
	otherIDs, err := m.createCollection(ctx, cl)
	if err != nil {
		return nil, err
	}
	wait := []client.WriteOption{client.WaitEmbedded()}
	saved, meta, err := remote.Put(ctx, cl, m.collection, doc, wait)
	if remote.IsOlderNode(err) {
		// The node doesn't know the fields that make it split the text, so split it here.
		doc.Content = importer.CutText(in.Text, importer.SplitOptions{})
		doc.Split = false
		doc.Verbatim = false
		saved, meta, err = remote.Put(ctx, cl, m.collection, doc, wait)
	}
	if err != nil {
		return nil, err
	}
	out := &rememberOutput{ID: saved.ID, Owner: m.shownOwner(saved.Owner)}
	out.note(forUser(meta.Warning))
	if otherIDs && in.ID != "" { // generated ids are unique either way
		out.note(fmt.Sprintf("the collection was not created with --ids %s, and its ids can't be changed; "+
			"to have them, the user must choose another --collection", m.ids))
	}
	if in.ID == "" && in.Owner != "" {
		out.note("owner was ignored, because it only says whose memory to replace")
	}
	return out, nil
}

// createCollection creates the collection if it is missing and --ids is set; without the flag, the write creates it. It
// runs before each write, because the collection may have been deleted. An existing collection with other ids stays in
// use, so that adding the flag to a configuration doesn't take an agent's memories away.
func (m *memories) createCollection(ctx context.Context, cl *client.Client) (otherIDs bool, err error) {
	if m.ids == "" {
		return false, nil
	}
	c, _, err := cl.GetCollection(ctx, m.collection, remote.Linearizable)
	if remote.IsMissing(err) || remote.IsForbidden(err) {
		// A token for one owner can't read settings. Its PUT creates the collection, or only compares them.
		c, _, err = cl.PutCollection(ctx, m.collection, wire.CollectionInput{IDs: &m.ids})
	}
	switch {
	case err == nil:
		return cmp.Or(c.IDs, wire.IDsGlobal) != m.ids, nil
	case remote.IsForbidden(err), client.CodeOf(err) == wire.CodeCollectionConflict:
		return true, nil // if the token may not write at all, the write says so
	}
	return false, fmt.Errorf("create the collection with --ids %s: %w", m.ids, err)
}

// withText returns the memory that has this text, or nil. It compares the texts too, because another program may have
// edited a memory without changing its hash.
func (m *memories) withText(ctx context.Context, cl *client.Client, text, hash string) (*wire.Document, error) {
	q := client.ListQuery{
		Filter:       client.Filter{Owner: m.owner, Metadata: map[string]string{hashField: hash}},
		WithSnippets: true,
	}
	for {
		page, _, err := cl.ListDocuments(ctx, m.collection, q, remote.Linearizable)
		if client.IsNotFound(err) { // there is no collection yet
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		for i := range page.Items {
			doc := &page.Items[i]
			if strings.TrimSpace(joinSnippets(doc, doc.Snippets)) == strings.TrimSpace(text) {
				return doc, nil
			}
		}
		q.Cursor = page.NextCursor
		if q.Cursor == "" {
			return nil, nil
		}
	}
}

// refresh updates a memory whose text is remembered again. It adds the tags and the metadata, and never shortens the
// lifetime.
func (m *memories) refresh(
	ctx context.Context, cl *client.Client, known *wire.Document, in rememberInput, hash string,
) (*rememberOutput, error) {
	var tags []string
	_ = json.Unmarshal(metadataOf(known)[tagsField], &tags) // there may be none
	for _, tag := range in.Tags {
		if !slices.Contains(tags, tag) {
			tags = append(tags, tag)
		}
	}
	in.Tags = tags
	metadata, err := in.metadata(hash)
	if err != nil {
		return nil, err
	}
	patch := wire.DocumentPatch{Metadata: metadata}
	if in.Title != "" && known.Title == "" {
		patch.Title = &in.Title
	}
	switch expiry := in.expiry(); {
	case known.ExpiresAt == nil: // any expiry would shorten its lifetime
	case expiry == nil:
		patch.ExpiresAt = wire.Expiry{Never: true}
	case expiry.After(known.ExpiresAt.Time):
		patch.ExpiresAt = wire.ExpiresAt(expiry.Time)
	}
	err = remote.WithOwner(known.Owner, func(owner *wire.Owner) error {
		_, _, err := cl.PatchDocument(ctx, m.collection, known.ID, patch, client.OwnedBy(owner))
		return err
	})
	if err != nil {
		return nil, err
	}
	out := &rememberOutput{ID: known.ID, Owner: m.shownOwner(known.Owner)}
	out.note("this text was already remembered, so it was not stored again")
	return out, nil
}

// metadataOf returns the fields of a document's metadata, whose numbers keep their digits.
func metadataOf(doc *wire.Document) (fields map[string]json.RawMessage) {
	_ = json.Unmarshal(doc.Metadata, &fields) // the node has checked that it is an object
	return fields
}

// joinSnippets returns the text of consecutive snippets of a document.
func joinSnippets(doc *wire.Document, snippets []wire.Snippet) string {
	texts := make([]string, len(snippets))
	for i := range snippets {
		texts[i] = snippets[i].Content
	}
	if _, verbatim := metadataOf(doc)[hashField]; verbatim {
		return strings.Join(texts, "")
	}
	return strings.Join(texts, "\n\n")
}

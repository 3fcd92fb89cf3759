package mcpserver

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// maxDays bounds the lifetime of a memory, so that its expiry time is valid.
	maxDays = 36_500
	// maxReplaces bounds the memories that one call replaces, so that one atomic batch holds them.
	maxReplaces = 500
)

type rememberInput struct {
	Text     string                     `json:"text" jsonschema:"what to remember, understandable without this conversation: names instead of pronouns, dates instead of 'yesterday'. One fact or topic; for another one, call the tool again"`
	Replaces []string                   `json:"replaces,omitempty" jsonschema:"the ids of memories that this text makes outdated. They are kept as history, and pass on the tags, metadata and lifetime that you don't give. A chat or a file can't be replaced"`
	Title    string                     `json:"title,omitempty" jsonschema:"a short title, for longer texts"`
	Tags     []string                   `json:"tags,omitempty" jsonschema:"a few words to filter by, such as a project's name"`
	Metadata map[string]json.RawMessage `json:"metadata,omitempty" jsonschema:"other fields to filter by, such as {\"person\": \"Ada\"}"`
	ID       string                     `json:"id,omitempty" jsonschema:"rarely needed: an id of your choice. A memory that has it is overwritten, and loses its text, tags, metadata and lifetime. To correct a memory, use replaces"`
	Owner    string                     `json:"owner,omitempty" jsonschema:"with replaces or id: the owner of those memories, if their search results have one"`
	Days     float64                    `json:"days,omitempty" jsonschema:"forget it after so many days; by default, it is kept, or lives as long as the memories in replaces"`
}

// The values of rememberOutput.Status.
const (
	statusCreated     = "created"
	statusOverwritten = "overwritten"
	statusKnown       = "already_remembered"
	statusRestored    = "restored" // a former version is current again
)

type rememberOutput struct {
	ID        string        `json:"id"`
	Owner     string        `json:"owner,omitempty"` // absent with --owner
	Status    string        `json:"status"`
	Expires   string        `json:"expires,omitempty"`
	Replaced  []string      `json:"replaced,omitempty"`
	Inherited fields        `json:"inherited,omitempty"` // from the replaced memories
	Lost      *lostParts    `json:"lost,omitempty"`
	Similar   []foundMemory `json:"similar,omitempty"`
	notes

	owner *wire.Owner // also with --owner
}

// lostParts is what an overwritten memory had, and the new one lacks.
type lostParts struct {
	Title    string `json:"title,omitempty"`
	Metadata fields `json:"metadata,omitempty"`
	Expires  string `json:"expires,omitempty"`
	// Passages is their number, if there were several. The model may have seen only one.
	Passages int `json:"passages,omitempty"`
}

func (m *memories) remember(ctx context.Context, c caller, in rememberInput) (*rememberOutput, error) {
	in.Replaces = idList(in.Replaces)
	if err := in.validate(); err != nil {
		return nil, err
	}
	r := &rememberCall{m: m, cl: c.client, in: in, hash: hashOf(canonical(in.Text)), collisions: map[string]bool{}}
	var remarks notes
	var err error
	r.fields, err = in.fields(&remarks)
	if err != nil {
		return nil, err
	}
	if in.Owner != "" && len(in.namedIDs()) == 0 {
		remarks.note("owner was ignored, because it only says whose memory to replace")
		in.Owner = ""
	}
	r.owner, err = m.ownerOr(in.Owner)
	if err != nil {
		return nil, err
	}
	otherIDs, err := m.createCollection(ctx, c.client)
	if err != nil {
		return nil, err
	}
	if otherIDs && in.ID != "" { // generated ids are unique either way
		remarks.note(fmt.Sprintf("the collection was not created with --ids %s, and its ids can't be changed; "+
			"to have them, the user must choose another --collection", m.ids))
	}
	if m.ids != wire.IDsPerOwner || otherIDs {
		// With global ids, any writer can tell that an id is taken. If it could derive the ids of other owners' texts,
		// it could confirm a guess of such a text.
		r.idKey = c.token
	}

	out, err := retryConflicts(ctx, func() (*rememberOutput, error) { return r.attempt(ctx) })
	if err != nil {
		return nil, err
	}
	out.note(remarks.Note)
	out.Similar, err = m.similar(ctx, c.client, out.owner, out.ID, in.Text)
	if err != nil { // the memory is stored, so the call has succeeded
		out.note("it is stored, but the search for similar memories has failed: " + remote.Message(err))
	}
	if len(out.Similar) > 0 {
		out.note("if this text makes one of the similar memories untrue, call remember again with the same arguments " +
			"and that id in replaces; if they are still true, do nothing")
	}
	return out, nil
}

// validate checks the arguments.
func (in *rememberInput) validate() error {
	switch {
	case strings.TrimSpace(in.Text) == "":
		return errors.New("the text is empty")
	case in.Days < 0:
		return errors.New("days must be above 0")
	case len(in.Replaces) > maxReplaces:
		return fmt.Errorf("replaces takes %d ids at a time; call again with the same text for the others", maxReplaces)
	}
	return nil
}

// namedIDs returns the ids in the arguments.
func (in *rememberInput) namedIDs() []string {
	if in.ID == "" {
		return in.Replaces
	}
	return append([]string{in.ID}, in.Replaces...)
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

// fields returns the metadata and the tags as one object. A field with a reserved name is renamed, so that it neither
// hides the memory nor is lost.
func (in *rememberInput) fields(remarks *notes) (fields, error) {
	encoded, err := json.Marshal(in.Metadata)
	if err != nil {
		return nil, err
	}
	f := decodeFields(encoded)
	for _, reserved := range reservedFields {
		if f[reserved] == nil {
			continue
		}
		name := reserved
		for f[name] != nil {
			name = "user_" + strings.TrimPrefix(name, "_")
		}
		f[name] = f[reserved]
		remarks.note(fmt.Sprintf("the metadata field %s is reserved, so it was stored as %s", reserved, name))
	}
	var tags []any
	for _, tag := range splitCommas(in.Tags) {
		tags = append(tags, tag)
	}
	if len(tags) > 0 {
		f[tagsField] = mergeTags(tags, f[tagsField])
	}
	return f.without(reservedFields...), nil
}

// expiry returns when the memory expires; nil: never. Without days, that is when the last of the replaced would have.
func (in *rememberInput) expiry(replaced []wire.Document) *wire.Time {
	switch {
	case in.Days > maxDays:
		return nil
	case in.Days > 0:
		return &wire.Time{Time: time.Now().Add(time.Duration(in.Days * float64(24*time.Hour)))}
	case len(replaced) == 0:
		return nil
	}
	last := replaced[0].ExpiresAt
	for _, old := range replaced {
		last = later(last, old.ExpiresAt)
	}
	return last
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

// joinSnippets returns the text of consecutive snippets of a document.
func joinSnippets(doc *wire.Document, snippets []wire.Snippet) string {
	texts := make([]string, len(snippets))
	for i := range snippets {
		texts[i] = snippets[i].Content
	}
	if isRemembered(doc) {
		return strings.Join(texts, "")
	}
	return strings.Join(texts, "\n\n")
}

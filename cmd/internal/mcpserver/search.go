package mcpserver

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/period"
	"github.com/snipdb/snipdb/cmd/internal/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// foundMemories is how many memories a search returns unless the model wants another number.
	foundMemories = 10
	// weakRanks is how many of the best hits are returned by default even if they are weak. A threshold would hide
	// right answers: "Which foods must I avoid?" and "allergic to peanuts" are as far apart as many unrelated texts.
	weakRanks = 5
)

type searchInput struct {
	Query        string                     `json:"query,omitempty" jsonschema:"a question, or words that the memory would contain"`
	Tags         []string                   `json:"tags,omitempty" jsonschema:"only memories that have all these tags"`
	Filter       map[string]json.RawMessage `json:"filter,omitempty" jsonschema:"only memories with this metadata, such as {\"person\": \"Ada\", \"year\": {\"$gte\": 2020}}"`
	Since        string                     `json:"since,omitempty" jsonschema:"only memories that were saved or changed since this day or time, such as 2026-01-31, 2026-01-31T18:00:00Z or 7d (ago)"`
	Until        string                     `json:"until,omitempty" jsonschema:"only memories that were last saved or changed up to this day (inclusive) or time"`
	Around       string                     `json:"around,omitempty" jsonschema:"prefer memories created in this period, without hiding others; use it if the question names a time: 2026-03, 2026-03-14 or 2026-03-01..2026-03-15"`
	Recency      string                     `json:"recency,omitempty" jsonschema:"prefer new memories, with this half-life, such as 30d; use it to ask for the current state of something"`
	History      bool                       `json:"history,omitempty" jsonschema:"also find former versions, which have replaced_by; use it to ask what was true earlier"`
	MinRelevance *float64                   `json:"min_relevance,omitempty" jsonschema:"from 0 to 1: leave out less relevant memories. Rarely needed: the right memory may have a low relevance"`
	Limit        int                        `json:"limit,omitempty" jsonschema:"at most so many results; by default 10, and fewer if they are weak"`
}

type searchOutput struct {
	Memories    []foundMemory     `json:"memories"`
	Corrections []wire.Correction `json:"corrections,omitempty"`
	notes
}

type foundMemory struct {
	ID        string                     `json:"id"`
	Owner     string                     `json:"owner,omitempty"` // absent with --owner
	Title     string                     `json:"title,omitempty"`
	Text      string                     `json:"text"`
	Partial   bool                       `json:"partial,omitempty"`
	Relevance *float64                   `json:"relevance,omitempty"` // absent without a query
	Weak      bool                       `json:"weak,omitempty"`
	Metadata  map[string]json.RawMessage `json:"metadata,omitempty"`
	Saved     string                     `json:"saved"` // or last changed
	Expires   string                     `json:"expires,omitempty"`
	// Only a former version has these two. Its Saved is usually the time at which it was replaced.
	Created    string `json:"created,omitempty"`
	ReplacedBy string `json:"replaced_by,omitempty"`
}

func (m *memories) search(ctx context.Context, c caller, in searchInput) (*searchOutput, error) {
	request, err := in.request(time.Now())
	if err != nil {
		return nil, err
	}
	out := &searchOutput{Memories: []foundMemory{}}
	if query := strings.TrimSpace(in.Query); query == "" || query == "*" {
		err = m.newest(ctx, c.client, request, out)
	} else {
		// A model that has set a bound of its own gets all hits within it.
		fewWeak := in.MinRelevance == nil && in.Limit <= 0
		err = m.find(ctx, c.client, request, fewWeak, out)
	}
	if client.IsNotFound(err) { // nobody has remembered anything, so there is no collection
		err = nil
	}
	return out, err
}

// request validates the arguments and returns them as a search request.
func (in *searchInput) request(now time.Time) (*wire.SearchInput, error) {
	limit := foundMemories
	if in.Limit > 0 {
		limit = in.Limit
	}
	r := &wire.SearchInput{
		Text: in.Query, Syntax: "plain", GroupBy: "document",
		Limit: new(min(limit, snippet.MaxHits)),
	}
	if in.MinRelevance != nil {
		r.MinRelevance = *in.MinRelevance
	}
	for _, argument := range []struct {
		name, text string
		set        func(period.Period)
	}{
		{"since", in.Since, func(p period.Period) { r.UpdatedSince = &wire.Time{Time: p.Start} }},
		{"until", in.Until, func(p period.Period) { r.UpdatedBefore = &wire.Time{Time: p.End} }},
		{"around", in.Around, func(p period.Period) { r.Around = p.Around() }},
	} {
		if argument.text == "" {
			continue
		}
		p, err := period.Parse(argument.text, now)
		if err != nil {
			return nil, fmt.Errorf("%s %w", argument.name, err)
		}
		argument.set(p)
	}
	if in.Recency != "" {
		halfLife, ok := period.ParseAge(in.Recency)
		if !ok {
			return nil, fmt.Errorf("recency is %.80q; write a half-life such as 30d or 12h", in.Recency)
		}
		r.Recency = halfLife.String()
	}
	var conditions []any
	for _, tag := range splitCommas(in.Tags) {
		conditions = append(conditions, map[string]any{tagsField: map[string]string{"$contains": tag}})
	}
	if len(in.Filter) > 0 {
		conditions = append(conditions, in.Filter)
	}
	if !in.History {
		// It comes last, because a node warns only of the first field that no document has.
		conditions = append(conditions, json.RawMessage(onlyCurrent))
	}
	var err error
	if len(conditions) > 0 {
		r.Filter, err = json.Marshal(map[string]any{"$and": conditions})
	}
	return r, err
}

// find adds the best hits to out. With fewWeak, it leaves out the weak ones after the first weakRanks hits.
func (m *memories) find(
	ctx context.Context, cl *client.Client, r *wire.SearchInput, fewWeak bool, out *searchOutput,
) error {
	if m.owner != nil {
		r.Owners = []wire.Owner{*m.owner}
	}
	found, meta, err := cl.Search(ctx, m.collection, *r, remote.Linearizable)
	if remote.IsOlderNode(err) {
		r.MinRelevance = 0
		r.Recency = ""
		r.Around = nil
		out.note("the database is of an older release, so min_relevance, recency and around have no effect")
		found, meta, err = cl.Search(ctx, m.collection, *r, remote.Linearizable)
	}
	if err != nil {
		return err
	}
	out.Corrections = found.Corrections
	if found.Understood != nil {
		out.note("the search understood " + found.Understood.String())
	}
	for warning := range strings.SplitSeq(found.Warning, "; ") {
		if !strings.Contains(warning, replacedByField) { // no document has that field until a memory is replaced
			out.note(warning)
		}
	}
	out.note(forUser(meta.Warning))
	if found.Unembedded > 0 {
		out.note(fmt.Sprintf("%d passages have no vector yet, so only their words were searched", found.Unembedded))
	}
	// A node of an older release reports no relevance, and all its hits would count as weak. It is recognized by hits
	// that match words and still have the relevance 0, which no other node returns.
	anyRelevant := slices.ContainsFunc(found.Hits, func(hit wire.Hit) bool { return hit.Relevance > 0 })
	anyByWords := slices.ContainsFunc(found.Hits, func(hit wire.Hit) bool { return hit.TextScore != nil })
	rated := anyRelevant || !anyByWords
	docs, err := m.documentsOf(ctx, cl, found.Hits)
	if err != nil {
		return err
	}
	leftOut := false
	for rank, hit := range found.Hits {
		doc := findDocument(docs, hit.ID, hit.Owner)
		if doc == nil { // it was deleted since the search
			continue
		}
		memory := m.shown(doc, hit.Content)
		if rated {
			// Weak follows from the rounded value, so that it agrees with the number that the model sees.
			memory.Relevance = new(math.Round(100*hit.Relevance) / 100)
			memory.Weak = *memory.Relevance < wire.WeakRelevance
		}
		if memory.Weak && fewWeak && rank >= weakRanks {
			leftOut = true
			continue
		}
		out.Memories = append(out.Memories, memory)
	}
	anyStrong := slices.ContainsFunc(out.Memories, func(f foundMemory) bool { return !f.Weak })
	if len(out.Memories) > 0 && !anyStrong {
		out.note("all matches are weak: use one only if its text answers the question")
	}
	if leftOut {
		out.note("further weak matches were left out; pass a limit to see them")
	}
	return nil
}

// newest adds the most recently changed memories to out. A listing has no ranking that could prefer the period of
// around, so that period is used as a filter.
func (m *memories) newest(ctx context.Context, cl *client.Client, r *wire.SearchInput, out *searchOutput) error {
	q := client.ListQuery{
		Filter: client.Filter{Owner: m.owner, Match: string(r.Filter)},
		Order:  "-updated_at", Limit: *r.Limit, WithSnippets: true,
	}
	if r.Around != nil {
		q.UpdatedSince = r.Around.From.Time
		q.UpdatedBefore = r.Around.To.Time
	}
	if r.UpdatedSince != nil {
		q.UpdatedSince = r.UpdatedSince.Time
	}
	if r.UpdatedBefore != nil {
		q.UpdatedBefore = r.UpdatedBefore.Time
	}
	for {
		page, _, err := cl.ListDocuments(ctx, m.collection, q, remote.Linearizable)
		if err != nil {
			return err
		}
		for i := range page.Items {
			first := ""
			if passages := page.Items[i].Snippets; len(passages) > 0 {
				first = passages[0].Content
			}
			out.Memories = append(out.Memories, m.shown(&page.Items[i], first))
		}
		// A page may end early, because of its size or the filter.
		q.Cursor = page.NextCursor
		q.Limit = *r.Limit - len(out.Memories)
		if q.Cursor == "" || q.Limit <= 0 {
			return nil
		}
	}
}

// shown returns a document as a search result, with one of its passages.
func (m *memories) shown(doc *wire.Document, passage string) foundMemory {
	metadata := metadataOf(doc)
	for _, name := range reservedFields {
		delete(metadata, name)
	}
	// An import records the line of every snippet of a file, which would cost an agent tokens with each hit.
	var origin map[string]json.RawMessage
	if json.Unmarshal(metadata["_import"], &origin) == nil && origin["lines"] != nil {
		delete(origin, "lines")
		metadata["_import"], _ = json.Marshal(origin) // it was valid JSON
	}
	memory := foundMemory{
		ID: doc.ID, Title: doc.Title, Text: passage, Partial: hasPassages(doc), Metadata: metadata,
		Owner: m.shownOwner(doc.Owner), Saved: doc.UpdatedAt.Format(time.RFC3339),
		Expires: shownExpiry(doc.ExpiresAt), ReplacedBy: successorID(doc),
	}
	if memory.ReplacedBy != "" {
		memory.Created = doc.CreatedAt.Format(time.RFC3339)
	}
	return memory
}
